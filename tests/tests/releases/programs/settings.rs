//! Each setting of the servers is taken from a file, from the environment and from `--set`, and has its old value where
//! nothing is said. The settings of tools are in `sessions/files.txt`, but for the file that needs root.

use std::path::{Path, PathBuf};

use gabion_tests::binaries::binary;
use gabion_tests::command::Tool;
use gabion_tests::skip::{missing, skip};

/// A setting as servers print it.
struct Setting {
    /// The key, with its table in front.
    key: String,
    /// Its value in TOML.
    value: String,
}

impl Setting {
    fn shown(&self) -> String {
        format!("{} = {}", self.key, self.value)
    }
}

/// The settings of a file that has each on a line of its own, as servers print them.
fn settings(toml: &str) -> Vec<Setting> {
    let mut table = String::new();
    let mut settings = Vec::new();
    for line in toml.lines() {
        if let Some(name) = line.strip_prefix('[') {
            table = format!("{}.", name.trim_matches(['[', ']']));
        } else if let Some((key, value)) = line.split_once(" = ").filter(|_| !line.starts_with('#')) {
            settings.push(Setting {
                key: format!("{table}{key}"),
                value: value.to_owned(),
            });
        }
    }
    settings
}

/// Between what is necessary and what it came to.
const CAME_TO: &str = "\n# It came to this:\n";

struct Server {
    program: &'static str,
    /// Before the names of its variables.
    prefix: &'static str,
    /// The file with every setting.
    all: &'static str,
    /// What is necessary, and what it came to.
    defaults: &'static str,
}

const MASTER: Server = Server {
    program: "gabion-master",
    prefix: "GABION_MASTER_",
    all: include_str!("master.toml"),
    defaults: include_str!("master-defaults.toml"),
};

const CHUNKSERVER: Server = Server {
    program: "gabion-chunkserver",
    prefix: "GABION_CHUNKSERVER_",
    all: include_str!("chunkserver.toml"),
    defaults: include_str!("chunkserver-defaults.toml"),
};

impl Server {
    fn tool(&self) -> Tool {
        Tool::new(&binary(self.program)).arg("--print-config")
    }

    /// Asserts that a server prints all of `expected`. It may have settings that came later.
    #[track_caller]
    fn prints(&self, tool: Tool, expected: &str) {
        let printed: Vec<_> = settings(&tool.run().ok().text()).iter().map(Setting::shown).collect();
        let expected = settings(expected);
        assert!(!expected.is_empty());
        let missing: Vec<_> = expected
            .iter()
            .map(Setting::shown)
            .filter(|line| !printed.contains(line))
            .collect();
        assert_eq!(missing, [""; 0], "{} prints {printed:#?}", self.program);
    }

    /// Every setting as key and value. The members, which are tables, come as one value.
    fn each(&self) -> Vec<(String, String)> {
        let (members, mut single): (Vec<_>, Vec<_>) = settings(self.all)
            .into_iter()
            .map(|setting| (setting.key, setting.value))
            .partition(|(key, _)| key.starts_with("members."));
        let member: Vec<_> = members
            .iter()
            .map(|(key, value)| format!("{} = {value}", key.trim_start_matches("members.")))
            .collect();
        if !member.is_empty() {
            single.push(("members".to_owned(), format!("[{{ {} }}]", member.join(", "))));
        }
        single
    }

    fn keeps_its_settings(&self) {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let file = |name: &str, text: &str| -> PathBuf {
            let path: PathBuf = Path::join(directory.path(), name);
            std::fs::write(&path, text).expect("a configuration file can be written");
            path
        };
        self.prints(self.tool().arg("--config").arg(file("all.toml", self.all)), self.all);
        let flags = self
            .each()
            .into_iter()
            .flat_map(|(key, value)| ["--set".to_owned(), format!("{key}={value}")]);
        self.prints(self.tool().args(flags), self.all);
        let variable = |tool: Tool, (key, value): (String, String)| {
            let name = key.to_uppercase().replace('.', "__");
            tool.env(&format!("{}{name}", self.prefix), value)
        };
        self.prints(self.each().into_iter().fold(self.tool(), variable), self.all);

        let (necessary, rest) = self.defaults.split_once(CAME_TO).expect("both parts are there");
        let new = file("new.toml", necessary);
        self.prints(self.tool().arg("--config").arg(&new), necessary);
        // Since release 0.5.0, a new cluster requires TLS.
        let rest = rest.replace("\ntls = \"prefer\"\n", "\ntls = \"require\"\n");
        self.prints(self.tool().arg("--config").arg(&new), &rest);
    }
}

#[test]
fn masters_keep_their_settings() {
    MASTER.keeps_its_settings();
}

#[test]
fn chunkservers_keep_their_settings() {
    CHUNKSERVER.keeps_its_settings();
}

/// What is set for all users of a machine, in `/etc/gabion/client.toml`.
#[test]
fn tools_read_the_settings_of_their_machine() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    // With mounts of its own a command can have an /etc of its own.
    let apart = |script: &str| {
        Tool::new(Path::new("unshare"))
            .args(["--mount", "bash", "-c", script])
            .arg(binary("gabion"))
            .directory(directory.path())
            .env("HOME", directory.path())
            .without("XDG_CONFIG_HOME")
            .run()
    };
    let why = missing(&["unshare", "mount"]).or_else(|| {
        let tried = apart("mount --bind . /etc");
        (tried.code() != 0).then(|| tried.stderr.trim().to_owned())
    });
    if let Some(why) = why {
        return skip("tools_read_the_settings_of_their_machine", &why);
    }
    let found = apart(
        "mkdir gabion && echo 'masters = [\"nowhere\"]' >gabion/client.toml && mount --bind . /etc && exec \"$0\" ls /",
    );
    let _ = found.fails(2, &["nowhere"]);
}
