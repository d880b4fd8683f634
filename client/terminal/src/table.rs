//! Tables of plain text.

use unicode_width::UnicodeWidthStr as _;

/// A table with a heading, two spaces between columns, and no lines: easy to read, to copy and to cut.
#[derive(Debug, Default)]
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
    /// Adds a column with one cell per row.
    pub(crate) fn add_column(&mut self, heading: &str, is_right_aligned: bool, cells: impl Iterator<Item = String>) {
        let mut new = Cells {
            is_right_aligned,
            width: 1,
            text: String::new(),
            ends: Vec::with_capacity(1 + cells.size_hint().0),
        };
        new.push(&heading.to_uppercase());
        cells.for_each(|cell| new.push(&cell));
        self.columns.push(new);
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
    use crate::Columns;

    #[test]
    fn tables_are_plain_text() {
        let table = |rows: &[[&str; 3]]| {
            Columns::of(rows)
                .words("kind", |row| row[0])
                .numbers("size", |row| row[1])
                .words("name", |row| row[2])
                .table()
        };
        assert!(table(&[]).is_empty());
        let table = table(&[["file", "1.2 GiB", "größe 名"], ["directory", "0 B", "b"]]);
        let expected = "KIND          SIZE  NAME\n\
                        file       1.2 GiB  größe 名\n\
                        directory      0 B  b\n";
        assert_eq!(table.to_string(), expected);
    }

    #[test]
    fn columns_stay_aligned_beside_wide_characters_and_uneven_rows() {
        let rows = [["名名", "1", ""], ["x\ny", "22", "more"], ["z", "", ""]];
        let table = Columns::of(&rows)
            .words("a", |row| row[0])
            .numbers("b", |row| row[1])
            .words("", |row| row[2])
            .table();
        assert_eq!(table.to_string(), "A      B\n名名   1\nx     22  more\ny\nz\n");
    }
}
