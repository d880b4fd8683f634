//! The patterns that say which files of a tree are taken.

use clap::{ArgMatches, Args, Command, FromArgMatches};
use gabion_client::Error;
use gabion_client::procedures::{Filter, Selection};

/// Returns the end of the help of a command that takes patterns: `text`, the rules for patterns, and `examples`.
pub(crate) fn with_patterns(text: &str, examples: &str) -> String {
    format!(
        "{text}

--include and --exclude use rsync's pattern syntax. The first matching pattern wins. Files that
match no pattern are included. Excluding a directory excludes everything in it.
  *.o       matches at any depth
  /build    matches only at the top of the tree
  cache/    matches only directories
  doc/***   matches a directory and its contents
The wildcards `*` and `?` do not match a slash, but `**` does. In an --exclude-from file, lines that
start with `#` or `;` are comments, and a line of the form `+ PATTERN` includes the matching files.

{examples}"
    )
}

/// The patterns of the command line, in their order.
#[derive(Debug, Clone, Default)]
pub(crate) struct Patterns(Filter);

/// How each of the options is written.
#[derive(Debug, Args)]
struct Options {
    /// Exclude files and directories that match PATTERN
    #[arg(long, value_name = "PATTERN", value_parser = excluded)]
    exclude: Vec<Filter>,
    /// Include files and directories that match PATTERN, even if a later pattern excludes them
    #[arg(long, value_name = "PATTERN", value_parser = included)]
    include: Vec<Filter>,
    /// Read exclude patterns from FILE, one per line
    #[arg(long, value_name = "FILE", value_parser = excluded_from)]
    exclude_from: Vec<Filter>,
}

fn excluded(text: &str) -> Result<Filter, Error> {
    Filter::default().exclude(text)
}

fn included(text: &str) -> Result<Filter, Error> {
    Filter::default().include(text)
}

fn excluded_from(file: &str) -> std::io::Result<Filter> {
    Ok(Filter::default().exclude_from(&std::fs::read(file)?)?)
}

impl Patterns {
    /// Returns which entries of a tree are taken. `dereference` says whether symlinks are followed.
    pub(crate) fn selection(&self, dereference: bool) -> Selection {
        Selection::default().dereference(dereference).filter(self.0.clone())
    }
}

impl Args for Patterns {
    fn augment_args(command: Command) -> Command {
        Options::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Options::augment_args_for_update(command)
    }
}

impl FromArgMatches for Patterns {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = Options::from_arg_matches(matches)?;
        let mut all = Vec::new();
        for (option, filters) in [
            ("exclude", given.exclude),
            ("include", given.include),
            ("exclude_from", given.exclude_from),
        ] {
            all.extend(matches.indices_of(option).into_iter().flatten().zip(filters));
        }
        // The order between different options counts, too.
        all.sort_by_key(|(place, _)| *place);
        let filters = all.into_iter().map(|(_, filter)| filter);
        Ok(Self(filters.fold(Filter::default(), Filter::append)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::args::{Arguments, Verb};

    #[test]
    fn the_order_of_the_command_line_counts() {
        let excludes = |line: &str, name: &str| {
            let Verb::Sync(sync) = Arguments::try_parse_from(line.split(' ')).unwrap().verb else {
                panic!("{line}");
            };
            sync.patterns.selection(false).filter.excludes(name, false)
        };
        let (keep, all) = ("--include keep.log", "--exclude *.log");
        assert!(!excludes(&format!("gabion sync {keep} {all} a gabion:/a"), "keep.log"));
        assert!(excludes(&format!("gabion sync {all} {keep} a gabion:/a"), "keep.log"));
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "*.log\n").unwrap();
        let from = format!("--exclude-from {}", file.path().display());
        assert!(!excludes(&format!("gabion sync {keep} {from} a gabion:/a"), "keep.log"));
        assert!(excludes(&format!("gabion sync {from} {keep} a gabion:/a"), "keep.log"));
        std::fs::write(file.path(), "*.log\n/\n").unwrap();
        let refused = Arguments::try_parse_from(format!("gabion sync {from} a gabion:/a").split(' ')).unwrap_err();
        assert!(
            refused.exit_code() == 2 && refused.to_string().contains("line 2"),
            "{refused}"
        );
    }
}
