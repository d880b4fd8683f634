//! The page `docs/command-line.md`, made from the command line itself, so that it cannot say anything else.

use clap::{Command, CommandFactory as _};

use crate::args::Arguments;

/// Makes the test write the page instead of comparing it.
const WRITE: &str = "GABION_WRITE_MANUAL";

const BEGINNING: &str = "\
# Command line

This page is made from `gabion --help` and the help of each command: `GABION_WRITE_MANUAL=1 ops/cargo test --profile quick -p
gabion-cli --lib manual` writes it.

`-o json` prints data for programs. Standard output is data and nothing else; progress, notes and errors go to standard error.

| exit code | meaning |
|---|---|
| 0 | done |
| 1 | another error |
| 2 | wrong usage |
| 3 | not found |
| 4 | exists already, or another precondition failed |
| 5 | not available now; trying again may help |
| 6 | not authorised |
| 7 | data integrity: a checksum differs, or a chunk is missing |
| 8 | done in part, or with fewer replicas than wanted |
| 9 | no space, or a directory's quota |
| 130 | interrupted |

";

/// The help of `command`, without what is said once for all of them.
fn help(command: &mut Command) -> String {
    let text = command.render_help().to_string();
    let paragraphs = text
        .split("\n\n")
        .filter(|part| !part.trim_start().starts_with("Common options:"));
    let lines = paragraphs.collect::<Vec<_>>().join("\n\n");
    let lines = lines
        .lines()
        .filter(|line| !line.trim_start().starts_with("-h, --help"));
    lines.collect::<Vec<_>>().join("\n").trim_end().to_owned()
}

/// The commands that do something, each with its name as it is typed.
fn leaves(name: &str, command: &mut Command, all: &mut Vec<(String, Command)>) {
    if !command.is_subcommand_required_set() {
        all.push((name.to_owned(), command.clone()));
    }
    for below in command.get_subcommands_mut() {
        let name = format!("{name} {}", below.get_name());
        leaves(&name, below, all);
    }
}

fn page() -> String {
    let mut root = Arguments::command().disable_help_subcommand(true);
    root.build();
    let general = root.render_help().to_string();
    let common = general.split("\n\n").find(|part| part.starts_with("Common options:"));
    let common = common.expect("there are options for all commands").to_owned();
    let mut commands = Vec::new();
    leaves("gabion", &mut root, &mut commands);

    let mut page = BEGINNING.to_owned();
    page += "| command | |\n|---|---|\n";
    for (name, command) in &commands {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        page += &format!("| [`{name}`](#{}) | {about} |\n", name.replace(' ', "-"));
    }
    page += &format!("\nEach of them also takes\n\n```text\n{common}\n```\n");
    for (name, mut command) in commands {
        page += &format!("\n## {name}\n\n```text\n{}\n```\n", help(&mut command));
    }
    page
}

#[test]
fn the_manual_has_every_command() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/command-line.md");
    let page = page();
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(path, &page).expect("the page can be written");
    }
    let written = std::fs::read_to_string(path).expect("the page is there");
    let differs = written
        .lines()
        .zip(page.lines())
        .find(|(written, made)| written != made);
    assert!(
        written == page,
        "{path} is outdated at {differs:?}: {WRITE}=1 writes it anew"
    );
}
