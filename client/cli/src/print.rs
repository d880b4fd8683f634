//! Prints the result of a command in the format that the user has chosen.

use gabion_client::terminal::{Failure, Format, Output, Table};
use serde::{Serialize, Serializer};

/// Writes a result for people.
type Show<'a> = &'a dyn Fn(&mut Output) -> Result<(), Failure>;

/// A JSON object whose only field has this name and holds these records.
pub(crate) struct Named<'a, T>(pub(crate) &'static str, pub(crate) &'a [T]);

impl<T: Serialize> Serialize for Named<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map([(self.0, self.1)])
    }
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

/// Prints as [`print_record`] does, but in JSON lines each record of `list` is a document.
pub(crate) fn print_list<T: Serialize>(format: Format, list: Named<'_, T>, show: Show<'_>) -> Result<(), Failure> {
    if format != Format::Jsonl {
        return print_record(format, &list, show);
    }
    let mut output = Output::stdout();
    list.1.iter().try_for_each(|record| output.object(format, record))?;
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
}
