//! The files that Confluent's and Glue's serializers import without registering them, apart from `google/protobuf/`.

const DAYS: &str = "MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY SUNDAY";
const MONTHS: &str = "JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER";
const META_FIELDS: &str = "string doc,map<string,string> params,repeated string tags,repeated Rule rules";

/// A message whose fields, separated by commas, are numbered from 1.
fn message(name: &str, fields: &str) -> String {
    // The comma inside a `map<>` is hidden while the fields are split.
    let fields = fields.replace("string,string", "string;string");
    let body: String = (1..)
        .zip(fields.split(','))
        .map(|(number, field)| format!("{} = {number}; ", field.replace(';', ",")))
        .collect();
    format!("message {name} {{ {body}}}\n")
}

/// An enum whose values, separated by blanks, are numbered from 1. `prefix` begins the name of value 0.
fn enumeration(name: &str, prefix: &str, values: &str) -> String {
    let body: String =
        (1..).zip(values.split(' ')).map(|(number, value)| format!("{value} = {number}; ")).collect();
    format!("enum {name} {{ {prefix}_UNSPECIFIED = 0; {body}}}\n")
}

fn import(name: &str) -> String {
    format!("import \"google/protobuf/{name}.proto\";\n")
}

/// Confluent's options, which attach documentation, tags and rules to the parts of a file.
fn confluent_meta() -> String {
    let kinds = [
        ("File", "file"),
        ("Message", "message"),
        ("Field", "field"),
        ("Enum", "enum"),
        ("EnumValue", "enum_value"),
    ];
    // 1088 is the field number that Confluent's options have.
    let extend =
        |(kind, name)| format!("extend google.protobuf.{kind}Options {{ Meta {name}_meta = 1088; }}\n");

    import("descriptor")
        + &message("Meta", META_FIELDS)
        + &message("Rule", "string name,string doc,string expr,string sql")
        + &kinds.map(extend).concat()
}

/// Glue's converter writes its options without the brackets that the name of an extension needs.
pub fn bracket_glue_options(text: &str) -> String {
    let mut text = text.to_string();
    if text.contains("\"metadata/metadata.proto\"") {
        for name in ["metadata.metadata_key", "metadata.metadata_value"] {
            text = text.replace(&format!("{name} = "), &format!("({name}) = "));
        }
    }
    text
}

/// The text of the file with this name.
pub fn text(name: &str) -> Option<String> {
    let (folder, file) = name.strip_suffix(".proto")?.rsplit_once('/')?;
    let body = match (folder, file) {
        ("confluent", "meta") => confluent_meta(),
        ("confluent/type" | "confluent/types", "decimal") => {
            message("Decimal", "bytes value,uint32 precision,int32 scale")
        }
        ("confluent/type", "variant") => message("Variant", "bytes metadata,bytes value"),
        ("additionalTypes", "decimal") => {
            message("Decimal", "int64 units,int32 fraction,uint32 precision,int32 scale")
        }
        ("metadata", "metadata") => {
            import("descriptor")
                + "extend google.protobuf.FieldOptions { string metadata_key = 50001; string metadata_value = 50002; }"
        }
        ("google/type", file) => google_type(file)?,
        _ => return None,
    };

    let package = folder.replace("/types", "/type").replace('/', ".");
    Some(format!("syntax = \"proto3\";\npackage {package};\n{body}"))
}

/// The body of a file in `google/type/`.
fn google_type(file: &str) -> Option<String> {
    Some(match file {
        "calendar_period" => {
            enumeration("CalendarPeriod", "CALENDAR_PERIOD", "DAY WEEK FORTNIGHT MONTH QUARTER HALF YEAR")
        }
        "color" => {
            import("wrappers")
                + &message("Color", "float red,float green,float blue,google.protobuf.FloatValue alpha")
        }
        "date" => message("Date", "int32 year,int32 month,int32 day"),
        "datetime" => {
            let time = message(
                "DateTime",
                "int32 year,int32 month,int32 day,int32 hours,int32 minutes,int32 seconds,int32 nanos",
            );
            let zone =
                "oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } }";
            import("duration") + &time.replace('}', zone) + &message("TimeZone", "string id,string version")
        }
        "dayofweek" => enumeration("DayOfWeek", "DAY_OF_WEEK", DAYS),
        "decimal" => message("Decimal", "string value"),
        "expr" => message("Expr", "string expression,string title,string description,string location"),
        "fraction" => message("Fraction", "int64 numerator,int64 denominator"),
        "interval" => {
            import("timestamp")
                + &message(
                    "Interval",
                    "google.protobuf.Timestamp start_time,google.protobuf.Timestamp end_time",
                )
        }
        "latlng" => message("LatLng", "double latitude,double longitude"),
        "localized_text" => message("LocalizedText", "string text,string language_code"),
        "money" => message("Money", "string currency_code,int64 units,int32 nanos"),
        "month" => enumeration("Month", "MONTH", MONTHS),
        "phone_number" => format!(
            "message PhoneNumber {{ {} oneof kind {{ string e164_number = 1; ShortCode short_code = 2; }} string extension = 3; }}",
            message("ShortCode", "string region_code,string number")
        ),
        "postal_address" => message(
            "PostalAddress",
            "int32 revision,string region_code,string language_code,string postal_code,string sorting_code,\
             string administrative_area,string locality,string sublocality,repeated string address_lines,\
             repeated string recipients,string organization",
        ),
        "quaternion" => message("Quaternion", "double x,double y,double z,double w"),
        "timeofday" => message("TimeOfDay", "int32 hours,int32 minutes,int32 seconds,int32 nanos"),
        _ => return None,
    })
}
