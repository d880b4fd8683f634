//! Prints the result of a command in the format that the user has chosen.

use gabion_client::terminal::{Failure, Format, Output, Table};
use serde::{Serialize, Serializer};

/// Writes a result for people.
type Show<'a> = &'a dyn Fn(&mut Output) -> Result<(), Failure>;

/// A JSON object with one field.
pub(crate) struct Named<T>(pub(crate) &'static str, pub(crate) T);

impl<T: Serialize> Serialize for Named<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map([(self.0, &self.1)])
    }
}

/// A JSON object that is built field by field. Unlike `serde_json::json!`, it keeps the fields in order.
///
/// Scripts read these objects, so a field is renamed only with a new schema number.
#[derive(Serialize)]
pub(crate) struct Object<A, B> {
    #[serde(flatten)]
    earlier: A,
    #[serde(flatten)]
    last: B,
}

/// Returns a JSON object without fields.
pub(crate) fn object() -> Object<(), ()> {
    Object { earlier: (), last: () }
}

impl<A, B> Object<A, B> {
    /// Adds a field.
    pub(crate) fn with<T>(self, name: &'static str, value: T) -> Object<Self, Named<T>> {
        self.and(Named(name, value))
    }

    /// Adds a field only if it has a value.
    pub(crate) fn optional<T>(self, name: &'static str, value: Option<T>) -> Object<Self, Option<Named<T>>> {
        self.and(value.map(|value| Named(name, value)))
    }

    /// Adds a field that holds an array.
    pub(crate) fn list<T>(self, name: &'static str, items: impl IntoIterator<Item = T>) -> Object<Self, Named<Vec<T>>> {
        self.with(name, Vec::from_iter(items))
    }

    /// Adds all fields of another object.
    pub(crate) fn and<T>(self, last: T) -> Object<Self, T> {
        Object { earlier: self, last }
    }
}

/// Converts `record` to a value that borrows nothing. Its fields are then sorted by name.
pub(crate) fn to_value(record: impl Serialize) -> Result<serde_json::Value, Failure> {
    serde_json::to_value(record).map_err(Failure::defect)
}

/// Prints `record` as one JSON document, or what `show` writes. Fails if standard output cannot be written.
pub(crate) fn print_record(format: Format, record: &impl Serialize, show: Show<'_>) -> Result<(), Failure> {
    let mut output = Output::stdout();
    match format {
        Format::Json | Format::Jsonl => output.object(format, record)?,
        Format::Table => show(&mut output)?,
    }
    output.flush()
}

/// Prints `record` as one JSON document, or `text` for people.
pub(crate) fn print_text(format: Format, record: &impl Serialize, text: &str) -> Result<(), Failure> {
    print_record(format, record, &|output| output.bytes(text.as_bytes()))
}

/// Prints `record` as one JSON document, or `table` for people.
pub(crate) fn print_table(format: Format, record: &impl Serialize, table: &Table) -> Result<(), Failure> {
    print_record(format, record, &|output| output.table(table))
}

/// Prints `record` only if the user has asked for JSON.
pub(crate) fn print_json(format: Format, record: &impl Serialize) -> Result<(), Failure> {
    print_text(format, record, "")
}

/// Prints `records` as the array `name` of one JSON document, or as one document for each line, or prints what `show` writes.
pub(crate) fn print_list(
    format: Format,
    name: &'static str,
    mut records: impl Iterator<Item: Serialize>,
    show: Show<'_>,
) -> Result<(), Failure> {
    let mut output = Output::stdout();
    match format {
        Format::Json => output.object(format, &object().list(name, records))?,
        Format::Jsonl => records.try_for_each(|record| output.object(format, &record))?,
        Format::Table => show(&mut output)?,
    }
    output.flush()
}

/// Refuses to print one JSON document if the output `follows` its source. `noun` names what a line of the output describes.
pub(crate) fn check_endless(follows: bool, format: Format, noun: &str) -> Result<(), Failure> {
    if follows && format == Format::Json {
        let message = "--follow cannot be used with -o json, because the output never ends";
        return Err(Failure::usage(
            message,
            format!("use -o jsonl, which prints one {noun} per line"),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_records_follow_the_schema_number() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut output = Output::to(Box::new(file.reopen().unwrap()));
        output.object(Format::Jsonl, &Named("files", &[1, 2])).unwrap();
        let written = std::fs::read_to_string(file.path()).unwrap();
        assert_eq!(written, "{\"schema\":1,\"files\":[1,2]}\n");
    }

    #[test]
    fn an_object_keeps_its_fields_in_order() {
        let inner = object()
            .with("y", None::<u8>)
            .optional("x", None::<u8>)
            .optional("w", Some(2));
        let outer = object()
            .with("z", 1)
            .and(inner)
            .list("a", [object().with("c", "b"), object().with("c", "a")]);
        let expected = r#"{"z":1,"y":null,"w":2,"a":[{"c":"b"},{"c":"a"}]}"#;
        assert_eq!(serde_json::to_string(&outer).unwrap(), expected);
    }
}
