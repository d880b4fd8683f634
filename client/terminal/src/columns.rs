//! Builds a table column by column, so that each heading is written next to the code for its cells.

use std::fmt::Display;
use std::time::Duration;

use super::table::Table;
use super::text;

/// A table in the making, with one row for each of some items.
#[derive(Debug)]
pub struct Columns<'a, T> {
    items: &'a [T],
    table: Table,
}

impl<'a, T> Columns<'a, T> {
    /// Returns a table of `items` that has no columns yet.
    pub fn of(items: &'a [T]) -> Self {
        let table = Table::default();
        Self { items, table }
    }

    /// Adds a column that is aligned to the left.
    pub fn words<D: Display>(self, heading: &'static str, cell: impl Fn(&'a T) -> D) -> Self {
        self.add(heading, false, &|item| cell(item).to_string())
    }

    /// Adds a column of text that comes from users or servers, with its control characters made visible.
    pub fn names(self, heading: &'static str, name: fn(&T) -> &str) -> Self {
        self.words(heading, |item| text::printable(name(item)))
    }

    /// Adds a column that is aligned to the right.
    pub fn numbers<D: Display>(self, heading: &'static str, cell: impl Fn(&'a T) -> D) -> Self {
        self.add(heading, true, &|item| cell(item).to_string())
    }

    /// Adds a column of numbers with so many `decimals`.
    pub fn rounded(self, heading: &'static str, decimals: usize, number: fn(&T) -> f64) -> Self {
        self.numbers(heading, |item| format!("{:.decimals$}", number(item)))
    }

    /// Adds a column of sizes, in bytes if `exact` and else in suitable units.
    pub fn sizes(self, heading: &'static str, exact: bool, bytes: fn(&T) -> u64) -> Self {
        self.numbers(heading, |item| text::size_or_bytes(bytes(item), exact))
    }

    fn add(mut self, heading: &str, is_right_aligned: bool, cell: &dyn Fn(&'a T) -> String) -> Self {
        self.table
            .add_column(heading, is_right_aligned, self.items.iter().map(cell));
        self
    }

    /// Returns the finished table.
    pub fn table(self) -> Table {
        self.table
    }

    /// Returns the finished table as it is printed.
    pub fn text(self) -> String {
        self.table().to_string()
    }
}

/// Returns `value` as text, or a dash if there is none.
pub fn or_dash(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Returns how long ago something happened, or `never`.
pub fn ago(age_ms: Option<u64>) -> String {
    let age = age_ms.map(Duration::from_millis);
    age.map_or_else(|| "never".to_owned(), |age| format!("{} ago", text::span(age)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_stand_below_their_headings() {
        let table = Columns::of(&[("put", 0.126), ("delete", 12.0)])
            .words("what", |row| row.0)
            .rounded("ms", 2, |row| row.1);
        assert_eq!(table.text(), "WHAT       MS\nput      0.13\ndelete  12.00\n");
    }
}
