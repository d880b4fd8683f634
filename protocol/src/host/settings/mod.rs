//! Declares each setting of a server once: its key, type, default, range, meaning, and how it changes.
//!
//! The macro [`settings!`](crate::settings!) turns such declarations into a struct that is read from TOML, into the check of its
//! ranges, and into a list of [`Setting`]s. `gabion admin config` and the manual's reference are both made from that list.
//!
//! A field's doc comment is its text in the manual. Reasons that only programmers need go into ordinary comments.

mod declare;
mod rule;

pub use rule::{Bounded, OutOfRange, Range, Rule};

use crate::config::Size;

/// How a setting gets its value, and how it changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// A command sets it for the whole cluster. Until then, the configuration of the leading master applies. The code that uses it
    /// must read it from the settings in effect each time.
    Online,
    /// It is stored when the cluster is created, and only a command changes it. The text says what a change affects.
    Stored(&'static str),
    /// It is stored when the cluster is created, and cannot be set. The text says why.
    Fixed(&'static str),
    /// Each server reads it when it starts. Servers may differ in it.
    Restart,
    /// As [`Change::Restart`], but the cluster's behaviour follows the leader's value, so all masters should agree.
    RestartAll,
}

/// The description of one setting.
#[derive(Debug, Clone, PartialEq)]
pub struct Setting {
    /// The key. A dot separates the name of a table from the rest.
    pub key: &'static str,
    /// What it means, in Markdown.
    pub meaning: &'static str,
    /// How it changes.
    pub change: Change,
    /// The default, in Markdown; `None` if a value is required.
    pub default: Option<String>,
    /// The values that it may have, if its type allows more.
    pub range: Option<Range>,
    /// For a size that may be `auto`: the size in a small cluster.
    pub auto: Option<Size>,
    /// What `gabion admin config` says beside the value.
    pub note: Option<&'static str>,
}

impl Setting {
    /// Returns the setting's row in the manual: its key, its default, how it changes and its meaning.
    #[must_use]
    pub fn manual_row(&self) -> String {
        let (change, consequence) = match self.change {
            Change::Online => ("online", None),
            Change::Stored(consequence) => ("online", Some(consequence)),
            Change::Fixed(why) => ("fixed", Some(why)),
            Change::Restart => ("restart", None),
            Change::RestartAll => ("restart", Some("Give all masters the same value")),
        };
        let range = self.range.as_ref().map(|range| format!("It must be {range}"));
        let more = [range.as_deref(), self.note, consequence].into_iter().flatten();
        let meaning = more.fold(self.meaning.trim().to_owned(), |text, more| format!("{text} {more}."));
        let default = self.default.as_deref().unwrap_or("required");
        format!("| `{}` | {default} | {change} | {meaning} |", self.key)
    }
}

#[cfg(test)]
mod tests;
