//! Each command and flag that was accepted is accepted, short and long names mean the same flag, and so do commands that had
//! two names.
//!
//! A flag may be hidden from the help and still be there, so the help is not what is asked. Programs read their arguments
//! from left to right and end at `--help` with 0; what they do not know, or a value they do not take, ends them with 2 before
//! they come there. So nothing is done, and no cluster is needed.

use std::path::Path;

use gabion_tests::binaries::binary;
use gabion_tests::command::{Outcome, Tool};

/// One flag: all its names, and values of which it takes each; none for a switch.
#[derive(Clone)]
struct Flag {
    names: Vec<&'static str>,
    values: Vec<&'static str>,
}

/// A command with all its names, and its flags.
struct Command {
    program: &'static str,
    /// The words before the last one.
    above: Vec<&'static str>,
    names: Vec<&'static str>,
    flags: Vec<Flag>,
    /// Those that may follow each command of the program.
    common: Vec<Flag>,
}

impl Command {
    fn read(head: &'static str, flags: Vec<Flag>) -> Self {
        let (program, words) = head.split_once(' ').unwrap_or((head, ""));
        let (above, names) = words.rsplit_once(' ').unwrap_or(("", words));
        Self {
            program,
            above: above.split_whitespace().collect(),
            names: names.split('|').filter(|name| !name.is_empty()).collect(),
            flags,
            common: Vec::new(),
        }
    }

    /// How it ends when it is asked for its help after `arguments`.
    fn helps<'a>(&self, name: Option<&&'a str>, arguments: impl IntoIterator<Item = &'a str>) -> Outcome {
        let tool = match self.program.starts_with("ops/") {
            // Cargo runs tests where their package is.
            true => Tool::new(&Path::new("..").join(self.program)),
            false => Tool::new(&binary(self.program)),
        };
        tool.args(&self.above).args(name).args(arguments).arg("--help").run()
    }
}

impl Flag {
    fn read(line: &'static str) -> Self {
        let (names, values) = line.split_once('=').unwrap_or((line, ""));
        Self {
            names: names.split_whitespace().collect(),
            values: values.split_whitespace().collect(),
        }
    }

    /// The flag as written for the `round`th time: each name and each value comes up once, the last ones again.
    fn written(&self, round: usize) -> impl Iterator<Item = &'static str> {
        let name = self.names.get(round).or_else(|| self.names.last()).copied();
        let value = self.values.get(round).or_else(|| self.values.last()).copied();
        name.into_iter().chain(value)
    }

    fn rounds(&self) -> usize {
        self.names.len().max(self.values.len())
    }
}

/// The list: a command at the beginning of a line, its flags indented below it.
fn commands() -> Vec<Command> {
    let lines = include_str!("commands.txt")
        .lines()
        .filter(|line| !line.starts_with('#') && !line.trim().is_empty());
    let mut commands: Vec<(&str, Vec<Flag>)> = Vec::new();
    for line in lines {
        match (line.starts_with(' '), commands.last_mut()) {
            (true, Some((_, flags))) => flags.push(Flag::read(line)),
            (true, None) => panic!("a flag of no command: {line}"),
            (false, _) => commands.push((line, Vec::new())),
        }
    }
    let common: Vec<(&str, Vec<Flag>)> = commands
        .iter()
        .filter_map(|(head, flags)| Some((head.strip_suffix(" *")?, flags.clone())))
        .collect();
    let mut commands: Vec<_> = commands
        .into_iter()
        .map(|(head, flags)| Command::read(head.trim_end_matches(" *"), flags))
        .collect();
    for command in &mut commands {
        let of_program = common
            .iter()
            .filter(|(program, _)| *program == command.program && !command.names.is_empty());
        command.common = of_program.flat_map(|(_, flags)| flags.clone()).collect();
    }
    commands
}

#[test]
fn every_flag_is_taken() {
    for command in commands() {
        let name = command.names.first();
        let unknown = command.helps(name, ["--no-such-flag"]);
        assert_eq!(unknown.code(), 2, "what is not known must show: {unknown}");
        for round in 0..command.flags.iter().map(Flag::rounds).max().unwrap_or(1) {
            let flags = command.flags.iter().chain(&command.common);
            let _ = command.helps(name, flags.flat_map(|flag| flag.written(round))).ok();
        }
    }
}

#[test]
fn other_names_mean_the_same() {
    for command in commands() {
        let mut helps = command
            .names
            .iter()
            .map(|name| command.helps(Some(name), []).ok().text());
        let first = helps.next();
        assert!(
            helps.all(|help| Some(help) == first),
            "{:?} are one command",
            command.names
        );
        // A switch cannot be given twice, by whatever names.
        for flag in command.flags.iter().filter(|flag| flag.names.len() > 1) {
            for other in &flag.names[1..] {
                let one = flag.written(0);
                let other = std::iter::once(*other).chain(flag.values.first().copied());
                let twice = command.helps(command.names.first(), one.chain(other));
                let _ = twice.fails(2, &["cannot be used multiple times"]);
            }
        }
    }
}

/// Returns whether a line of help starts with a flag. The items of a list of possible values do not.
fn starts_flag(line: &str) -> bool {
    let line = line.trim_start();
    line.starts_with('-') && !line.starts_with("- ")
}

/// A script that leaves a flag out relies on its default. The help shows the value that the program uses.
#[test]
fn flags_keep_their_defaults() {
    for line in include_str!("defaults.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
    {
        let (words, default) = line.split_once(" = ").expect("a flag has a default");
        let (command, flag) = words.rsplit_once(' ').expect("a flag follows its command");
        let command = Command::read(command, Vec::new());
        let help = command.helps(command.names.first(), []).ok().text();
        let description = help.split_once(&format!(" {flag} <")).map_or("", |(_, rest)| rest);
        let mut lines = description.lines().take_while(|line| !starts_flag(line));
        let shown = format!("[default: {default}]");
        assert!(lines.any(|line| line.contains(&shown)), "{line} has changed:\n{help}");
    }
}
