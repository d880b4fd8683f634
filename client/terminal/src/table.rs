//! Tables of plain text.

use unicode_width::UnicodeWidthStr as _;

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
    columns: Vec<Cells>,
}

/// The cells of one column, beginning with its heading. They share one string, because a listing can have millions.
#[derive(Debug)]
struct Cells {
    is_right_aligned: bool,
    /// The width of the widest line on a terminal.
    width: usize,
    text: String,
    /// Where each cell ends in the text.
    ends: Vec<usize>,
}

impl Cells {
    fn push(&mut self, cell: &str) {
        self.width = cell.split('\n').map(|line| line.width()).fold(self.width, usize::max);
        self.text += cell;
        self.ends.push(self.text.len());
    }

    fn lines(&self, row: usize) -> impl Iterator<Item = &str> {
        let start = row.checked_sub(1).map_or(0, |previous| self.ends[previous]);
        self.text[start..self.ends[row]].split('\n')
    }
}

impl Table {
    /// Creates a table with these columns and no rows.
    #[must_use]
    pub fn new(columns: &[Column]) -> Self {
        let mut table = Self { columns: Vec::new() };
        for column in columns {
            table.add_column(*column, std::iter::empty());
        }
        table
    }

    /// Adds a column with one cell per row.
    pub(crate) fn add_column(&mut self, column: Column, cells: impl Iterator<Item = String>) {
        let (Column::Words(heading) | Column::Numbers(heading)) = column;
        let mut new = Cells {
            is_right_aligned: matches!(column, Column::Numbers(_)),
            width: 1,
            text: String::new(),
            ends: Vec::with_capacity(1 + cells.size_hint().0),
        };
        new.push(&heading.to_uppercase());
        cells.for_each(|cell| new.push(&cell));
        self.columns.push(new);
    }

    /// Adds a row with one cell per column.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        let mut cells = cells.into_iter().fuse();
        let rows = self.rows();
        for column in &mut self.columns {
            column.push(&cells.next().unwrap_or_default());
        }
        for surplus in cells {
            self.add_column(
                Column::Words(""),
                std::iter::repeat_n(String::new(), rows).chain([surplus]),
            );
        }
    }

    /// Whether the table has no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rows() == 0
    }

    /// Returns the number of rows, without the heading.
    fn rows(&self) -> usize {
        self.columns.first().map_or(0, |column| column.ends.len() - 1)
    }
}

impl std::fmt::Display for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut line = String::new();
        for row in 0..=self.rows() {
            let height = self.columns.iter().map(|column| column.lines(row).count()).max();
            for number in 0..height.unwrap_or(0) {
                line.clear();
                for column in &self.columns {
                    let text = column.lines(row).nth(number).unwrap_or_default();
                    let padding = column.width - text.width();
                    let before = if column.is_right_aligned { padding } else { 0 };
                    line.extend(std::iter::repeat_n(' ', before));
                    line += text;
                    line.extend(std::iter::repeat_n(' ', padding - before + 2));
                }
                writeln!(f, "{}", line.trim_end())?;
            }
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

    #[test]
    fn columns_stay_aligned_beside_wide_characters_and_uneven_rows() {
        let mut table = Table::new(&[Column::Words("a"), Column::Numbers("b")]);
        for row in [&["名名", "1"][..], &["x\ny", "22", "more"], &["z"]] {
            table.row(row.iter().map(|cell| (*cell).to_owned()));
        }
        assert_eq!(table.to_string(), "A      B\n名名   1\nx     22  more\ny\nz\n");
    }
}
