//! Every type as it lies in a table, compared with `golden/`: types are for ever.
//!
//! `types.parquet` was written by format version 8 and never changes. `types.txt` has its Iceberg schema, its Parquet types, its
//! manifest entry and its cells. A new file of the same records must give the same text, so must the old file, and so must a merge
//! of the two.

use super::table_test::{Table, named};
use crate::iceberg::{schema, stats};
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use std::fmt::Write;

const COLUMNS: &str = "bool boolean, i int, l long, f float, d double, d9 decimal(9,2), d18 decimal(18,4), d38 decimal(38,0), \
                       s string, b binary, day date, t timestamp, tz timestamptz, st struct<a: int, l: list<string>>, \
                       li list<struct<p: decimal(9,2)>>, m map<string, long>";
const RECORDS: [&str; 3] = [
    r#"{"bool":false,"i":-2147483648,"l":-9223372036854775808,"f":-0.5,"d":-1e300,"d9":-1.29,"d18":"-0.0129",
        "d38":-99999999999999999999999999999999999999,"s":"","b":"AP8=","day":"0001-01-01","t":"1969-12-31T23:59:59.999999",
        "tz":"2026-03-01T10:00:00+01:00","st":{"a":1,"l":[]},"li":[{"p":1.5},null,{}],"m":{"k":1,"n":null}}"#,
    r#"{"bool":true,"i":256,"l":9223372036854775807,"f":16777216,"d":0.1,"d9":1.28,"d18":99999999999999.9999,"d38":255,
        "s":"Plze\u0148 is longer than a bound","b":"","day":"9999-12-31","t":"2026-03-01T10:00:00","tz":1772359200000,
        "st":{"l":["x",null]},"li":[],"m":{}}"#,
    "{}",
];

fn described(table: &Table) -> String {
    let columns = table.columns();
    let mut out = String::new();
    let file = std::fs::File::open(table.files[0].0.path.strip_prefix("file://").unwrap()).unwrap();
    let footer = ParquetRecordBatchReaderBuilder::try_new(file).unwrap().metadata().clone();
    let entry = stats::data_file(String::new(), 0, 0, &footer);
    for field in schema::table(1, &columns)["fields"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|field| field["id"].as_i64() >= Some(100))
    {
        writeln!(out, "{field}\n  {}", table.cells(field["name"].as_str().unwrap())[..3].join("  ")).unwrap();
    }
    let hex = |b: Option<&Vec<u8>>| {
        b.map_or("none".into(), |b| b.iter().map(|b| format!("{b:02x}")).collect::<String>())
    };
    for column in footer
        .file_metadata()
        .schema_descr()
        .columns()
        .iter()
        .filter(|column| column.self_type().get_basic_info().id() >= 100)
    {
        let id = column.self_type().get_basic_info().id();
        let levels = (column.max_def_level(), column.max_rep_level());
        let physical = column.physical_type();
        let length = column.type_length();
        let converted = column.converted_type();
        let bounds = (hex(entry.lower.get(&id)), hex(entry.upper.get(&id)));
        writeln!(
            out,
            "{id} {} {physical}({length}) {converted} {levels:?}, bounds {bounds:?}",
            column.path()
        )
        .unwrap();
    }
    out
}

#[test]
fn every_type_is_stored_as_format_version_8_stored_it() {
    let mut table = Table::of(named(COLUMNS), &[&RECORDS]);
    let path = table.files[0].0.path.replace("file://", "");
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/golden");
    let wanted = std::fs::read_to_string(format!("{golden}/types.txt")).unwrap();
    assert_eq!(described(&table), wanted);
    std::fs::copy(format!("{golden}/types.parquet"), path).unwrap();
    assert_eq!(described(&table), wanted);
    table.commit(&RECORDS);
    table.merge();
    assert_eq!(described(&table), wanted);
}

#[test]
fn a_decimal_of_one_digit_has_32_bits() {
    let mut table = Table::of(named("*"), &[&[r#"{"v":-7,"l":[0.5]}"#]]);
    table.format = named("v decimal(1,0), l list<decimal(1,1)>");
    table.commit(&[r#"{"v":9,"l":[]}"#]);
    for (file, _) in &table.files {
        let file = std::fs::File::open(file.path.strip_prefix("file://").unwrap()).unwrap();
        let builder = ParquetRecordBatchReaderBuilder::try_new(file).unwrap();
        let small = builder.parquet_schema().columns().iter().filter(|column| column.type_precision() == 1);
        assert_eq!(
            small.map(|column| column.physical_type()).collect::<Vec<_>>(),
            [parquet::basic::Type::INT32; 2]
        );
    }
    table.merge();
    assert_eq!((table.shown("v").as_str(), table.shown("l").as_str()), ("-7 9", "[0.5] []"));
}
