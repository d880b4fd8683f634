//! The first page of help, which lists the commands by what people want to do, and completions for shells.

use clap::{Command, CommandFactory as _};
use gabion_client::terminal::Failure;
use gabion_protocol::output;

use crate::args::Arguments;

/// The headings, each with its commands.
const GROUPS: &[(&str, &[&str])] = &[
    (
        "Transfer files",
        &["upload", "download", "sync", "import", "append", "cache"],
    ),
    ("Mount and serve", &["mount", "umount", "serve"]),
    (
        "Browse and read",
        &["list", "tree", "find", "stat", "readlink", "cat", "head", "tail"],
    ),
    ("Organise", &["mkdir", "mv", "cp", "ln", "concat", "rm"]),
    ("Modify files", &["touch", "truncate", "chmod", "chown", "xattr"]),
    (
        "Protect and recover",
        &["history", "snapshot", "versions", "mirror", "trash", "setrep"],
    ),
    ("Verify", &["check", "checksum", "chunks"]),
    (
        "Manage the cluster and its space",
        &["du", "df", "quota", "ec", "storage", "whoami", "top", "admin"],
    ),
];
/// The heading of the commands that no group names.
const OTHERS: &str = "Other";

/// Returns the definition of the command line, from which man pages and completions are made too.
#[must_use]
pub fn command() -> Command {
    let command = Arguments::command();
    // clap has headings for options only.
    let heading = command.get_styles().get_header();
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{}{heading}Common options:{heading:#}\n{{options}}{{after-help}}",
        grouped(&command)
    );
    command.help_template(template)
}

/// Returns the commands of `root` below their headings.
fn grouped(root: &Command) -> String {
    let (heading, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let names = |command: &Command| command.get_name_and_visible_aliases().join(", ");
    let shown = || root.get_subcommands().filter(|command| !command.is_hide_set());
    let width = shown().map(|command| names(command).len()).max().unwrap_or(0);
    let is_other = |name: &&str| !GROUPS.iter().any(|(_, members)| members.contains(name));
    let others: Vec<_> = shown().map(Command::get_name).filter(is_other).collect();
    let line = |command: &Command| {
        let about = command.get_about().cloned().unwrap_or_default();
        format!("  {literal}{:width$}{literal:#}  {about}\n", names(command))
    };
    let mut text = String::new();
    for (title, members) in GROUPS.iter().chain([&(OTHERS, others.as_slice())]) {
        let lines: String = members
            .iter()
            .filter_map(|name| root.find_subcommand(name))
            .map(line)
            .collect();
        if !lines.is_empty() {
            text += &format!("{heading}{title}:{heading:#}\n{lines}\n");
        }
    }
    text
}

/// Prints the script with which `shell` completes commands and options. Fails if standard output cannot be written.
pub(crate) fn print_completions(shell: clap_complete::Shell) -> Result<(), Failure> {
    // The generator would panic at a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command(), "gabion", &mut script);
    output::data(&String::from_utf8_lossy(&script)).map_err(Failure::stdout)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_listed_once_and_a_new_one_last() {
        let root = Arguments::command().subcommand(Command::new("new"));
        let text = grouped(&root);
        let mut listed: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("  ")).collect();
        assert!(listed.last().unwrap().contains("new"), "{text}");
        assert_eq!(
            listed.len(),
            root.get_subcommands().filter(|command| !command.is_hide_set()).count()
        );
        listed.sort_unstable();
        assert!(listed.windows(2).all(|pair| pair[0] != pair[1]), "{text}");
    }
}
