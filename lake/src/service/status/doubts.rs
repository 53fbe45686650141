//! The guesses in a table, and its columns that look wrong, each with the command that repairs it.
//!
//! Invariant: a command keeps the other columns of `lake.columns`, and users' text in it stays text in a shell.

use serde::Serialize;
use tiering::columns::{ColumnDoubt, Columns, DoubtRepair, Format, ValueFormat};

#[derive(Clone, Debug, Serialize)]
pub struct DoubtfulColumn {
    pub column: String,
    pub why: String,
    /// What to do if the guess is wrong.
    pub repair: String,
}

/// The commands that set a config and apply it to the rows, which matters if no record follows. Kafka's tool needs the
/// brackets around a value with commas.
fn repair_command(topic: &str, config: &str, value: &str) -> String {
    let change = format!("{config}=[{value}]").replace('\'', r"'\''");
    let alter = format!("kafka-configs --bootstrap-server HOST:PORT --alter --topic {topic}");
    format!("{alter} --add-config '{change}' && lipno lake rebuild {topic}")
}

/// The doubtful columns of a topic's table.
pub fn of(topic: &str, format: &Format, columns: &Columns) -> Vec<DoubtfulColumn> {
    let has_decimal_mark = matches!(&format.value, ValueFormat::Csv(csv) if csv.decimal.is_some());
    let with_repair = |ColumnDoubt { column, mut text, repair }| {
        let repair = match repair {
            // The column `id` may need the type `other`. The `?` drops the doubt if the user has named its unit by now.
            DoubtRepair::Type(id, other) => {
                repair_command(topic, "lake.columns", &format.columns_config_with(columns, id, &other)?)
            }
            // The user has set `lake.csv.decimal`, so the mark is no guess.
            DoubtRepair::Decimal(_) if has_decimal_mark => return None,
            DoubtRepair::Decimal(mark) => {
                text.push_str(
                    ". If it is right, do nothing, because lake.csv.decimal holds for every column",
                );
                repair_command(topic, "lake.csv.decimal", &mark.to_string())
            }
            // A column that the user has named may be misspelled.
            DoubtRepair::Name => "compare its name in lake.columns with the keys of the records".into(),
        };
        Some(DoubtfulColumn { column, why: text, repair })
    };

    // `marked` flags the columns whose type the user has named.
    format.marked(columns).doubts().into_iter().filter_map(with_repair).collect()
}
