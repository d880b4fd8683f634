//! Tables of plain text.

use comfy_table::{CellAlignment, ContentArrangement};

/// A column of a [`Table`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Column {
    /// Words, aligned to the left.
    Words(&'static str),
    /// Numbers, aligned to the right.
    Numbers(&'static str),
}

/// A table with a heading, two spaces between columns, and no lines: easy to read, to copy and to cut.
#[derive(Debug)]
pub struct Table {
    inner: comfy_table::Table,
}

impl Table {
    /// Creates a table with these columns and no rows.
    #[must_use]
    pub fn new(columns: &[Column]) -> Self {
        let mut inner = comfy_table::Table::new();
        inner.load_style(comfy_table::presets::NOTHING);
        inner.set_content_arrangement(ContentArrangement::Disabled);
        inner.set_header(columns.iter().map(|column| match column {
            Column::Words(name) | Column::Numbers(name) => name.to_uppercase(),
        }));
        for (i, column) in columns.iter().enumerate() {
            let Some(inner) = inner.column_mut(i) else { continue };
            inner.set_padding((0, 2));
            if matches!(column, Column::Numbers(_)) {
                inner.set_cell_alignment(CellAlignment::Right);
            }
        }
        Self { inner }
    }

    /// Adds a row with one cell per column.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.inner.add_row(cells);
    }

    /// Whether the table has no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }
}

impl std::fmt::Display for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for line in self.inner.lines() {
            writeln!(f, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_are_plain_text() {
        let mut table = Table::new(&[Column::Words("kind"), Column::Numbers("size"), Column::Words("name")]);
        assert!(table.is_empty());
        table.row(["file", "1.2 GiB", "größe 名"].map(str::to_owned));
        table.row(["directory", "0 B", "b"].map(str::to_owned));
        let expected = "KIND          SIZE  NAME\n\
                        file       1.2 GiB  größe 名\n\
                        directory      0 B  b\n";
        assert_eq!(table.to_string(), expected);
    }
}
