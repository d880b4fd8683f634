//! Shows the beginning of a CSV or TSV file as a table.

use maud::{Html, html};

const ROWS_MAX: usize = 200;
const COLUMNS_MAX: usize = 50;

/// Returns the first rows of `text` and whether they are all, unless it begins with a single cell. `is_cut` says that the text may end
/// within a row.
fn rows(text: &str, is_cut: bool) -> Option<(Vec<csv::StringRecord>, bool)> {
    let read = |delimiter| {
        let mut reader = csv::ReaderBuilder::new();
        let reader = reader.delimiter(delimiter).has_headers(false).flexible(true);
        reader.from_reader(text.as_bytes()).into_records().flatten()
    };
    // Spreadsheets separate with a semicolon wherever the comma is the decimal sign.
    let columns = |delimiter: &u8| read(*delimiter).take(ROWS_MAX).take_while(|row| row.len() > 1).count();
    let delimiter = b",;\t"
        .iter()
        .copied()
        .max_by_key(columns)
        .filter(|best| columns(best) > 0)?;
    let mut rows = Vec::from_iter(read(delimiter).take(ROWS_MAX + 1));
    let is_cut = is_cut || rows.len() > ROWS_MAX;
    rows.truncate(rows.len().saturating_sub(is_cut.into()));
    let is_whole = !is_cut && rows.iter().all(|row| row.len() <= COLUMNS_MAX);
    Some((rows, is_whole))
}

/// Returns the table for the file `name`, if it is one.
pub(super) fn preview(name: &str, text: &str, is_cut: bool) -> Option<Html> {
    let extension = name.rsplit_once('.')?.1.to_ascii_lowercase();
    let (rows, is_whole) = matches!(extension.as_str(), "csv" | "tsv").then(|| rows(text, is_cut))??;
    let (head, body) = rows.split_first()?;
    Some(html! {
        div.preview.cells tabindex="0" role="region" aria-label="Content" {
            table {
                thead { tr { @for cell in head.iter().take(COLUMNS_MAX) { @if cell.trim().is_empty() { td {} } @else { th { (cell) } } } } }
                tbody { @for row in body { tr { @for cell in row.iter().take(COLUMNS_MAX) { td { (cell) } } } } }
            }
        }
        @if !is_whole { p.detail { "The preview shows only a part of this table. Download the file to see all of it." } }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_are_read_as_spreadsheets_save_them() {
        for text in [
            "a,b\n\"1,5\",x\n",
            "a;b\r\n\r\n1,5;x",
            "a\tb\r1,5\tx\r",
            "\"a\";\"b\"\n\"1,5\";\"x\"\n",
        ] {
            let (rows, is_whole) = rows(text, false).unwrap();
            assert!(is_whole && rows == [vec!["a", "b"], vec!["1,5", "x"]], "{text:?}");
        }
        assert_eq!(rows("price\n1,5\n", false), None);
        let (cut, is_whole) = rows("a,b\n1,2\n3,4", true).unwrap();
        assert_eq!((cut.len(), is_whole), (2, false));
    }
}
