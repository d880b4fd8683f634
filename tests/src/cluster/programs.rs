//! Programs of another build, and clusters that are there already.

use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::{Access, Cluster, Plan};
use crate::binaries::binary;
use crate::command::Tool;

impl Plan {
    /// With servers and tools of another build, from the directory that holds its programs.
    #[must_use]
    pub fn programs(mut self, dir: &Path) -> Self {
        self.programs = Some(dir.to_owned());
        self
    }

    /// On a loopback address of the test's choice, which the test keeps others away from.
    #[must_use]
    pub fn host(mut self, address: &str) -> Self {
        self.host = Some(address.to_owned());
        self
    }

    /// With the keys and the data of an earlier cluster: what lay in its [`Cluster::path`].
    #[must_use]
    pub fn left_in(mut self, dir: TempDir) -> Self {
        self.left_in = Some(dir);
        self
    }

    /// The path of a program of the build in use.
    ///
    /// # Panics
    /// If it is not there.
    pub(super) fn program(&self, name: &str) -> PathBuf {
        let Some(dir) = &self.programs else {
            return binary(name);
        };
        let program = dir.join(name);
        assert!(program.is_file(), "{} does not exist", program.display());
        program
    }
}

impl Cluster {
    /// From now on tools, and servers when they are started the next time, are those in `dir`; without one, those under test.
    pub fn use_programs(&mut self, dir: Option<&Path>) {
        self.plan.programs = dir.map(Path::to_owned);
    }

    /// Returns the path of a program of the build in use.
    ///
    /// # Panics
    /// If it does not exist.
    #[must_use]
    pub fn program(&self, name: &str) -> PathBuf {
        self.plan.program(name)
    }
}

impl Access {
    /// A tool that uses the cluster in this way.
    #[must_use]
    pub fn tool(&self, program: &Path) -> Tool {
        let home = self.key_file.parent().expect("the key is in a directory");
        Tool::new(program)
            .env("GABION_MASTERS", self.masters.join(","))
            .env("GABION_KEY_FILE", &self.key_file)
            .env("GABION_STALL_TIMEOUT", self.stall_timeout_text())
            // No configuration of whoever runs the tests.
            .env("HOME", home)
            .env("XDG_CONFIG_HOME", home.join("no-config"))
            .env("XDG_STATE_HOME", home.join("state"))
    }

    /// Returns the value for `GABION_STALL_TIMEOUT`. An empty value selects the default.
    pub fn stall_timeout_text(&self) -> String {
        let text = self.stall_timeout.map(|timeout| format!("{}ms", timeout.as_millis()));
        text.unwrap_or_default()
    }
}
