//! The permissions of new, copied and replaced files, by the present rules and in logs of feature level 5.

use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::master::{AttributeChange, CommandFields, CopyFiles};
use gabion_protocol::permissions::{ACCESS_ACL, WINDOWS_ACL};
use gabion_state::Sender;

use super::attributes::set;
use crate::*;

struct Cluster(Machine, Client);

impl Cluster {
    fn at(level: u32) -> Self {
        let mut machine = Machine::new();
        machine.apply(&Command::SetLevel { level }).0.unwrap();
        let client = Client::new(&machine, 1);
        Self(machine, client)
    }

    /// Runs `op` and returns the mode of its entry.
    fn run(&mut self, op: ClientCommand) -> u32 {
        entry(self.1.run(&mut self.0, op)).mode
    }

    fn run_with_umask(&mut self, umask: u32, op: ClientCommand) -> u32 {
        let (role, id) = (Role::Operator, "root".to_owned());
        let command = Command::Client {
            sender: Sender {
                key: Identity { role, id },
                user: None,
            },
            request: self.1.command(op).client_request().unwrap().clone(),
            fields: CommandFields::default().umask(Some(umask)),
        };
        entry(self.0.apply(&command).0).mode
    }
}

fn create(at: &str, mode: u32) -> ClientCommand {
    let options = UploadOptions {
        mode: mode.into(),
        replace: true,
        parents: true,
        ..options()
    };
    ClientCommand::CreateFile {
        path: path(at),
        options,
    }
}

fn copy(from: &str, to: &str) -> ClientCommand {
    ClientCommand::Copy(CopyFiles {
        sources: vec![path(from)],
        to: path(to),
        replace: true,
        parents: false,
        keep_time: false,
    })
}

#[test]
fn a_copy_opens_nothing_and_passes_no_privileges_on() {
    for (level, expected) in [
        (5, [0o664, 0o640, 0o4755, 0o666, 0o4755]),
        (6, [0o600, 0o600, 0o755, 0o600, 0o755]),
    ] {
        let mut cluster = Cluster::at(level);
        for (name, mode) in [
            ("/shared", 0o664),
            ("/acl", 0o600),
            ("/program", 0o4755),
            ("/windows", 0o666),
        ] {
            cluster.run(create(name, mode));
        }
        cluster.run(create("/private", 0o600));
        cluster.run(create("/other", 0o600));
        cluster.run(set("/acl", ACCESS_ACL, b"u::rw,g::r,g:lab:rw,o::-"));
        cluster.run(set("/windows", WINDOWS_ACL, b"x"));
        let (owner, group) = (Some("root".to_owned()), None);
        let chown = ClientCommand::ChangeAttributes {
            path: path("/program"),
            change: AttributeChange::Owner { owner, group }.into(),
        };
        let ops = [
            copy("/shared", "/private"),
            copy("/acl", "/other"),
            copy("/program", "/a"),
            copy("/windows", "/b"),
            chown,
        ];
        assert_eq!(ops.map(|op| cluster.run(op)), expected, "{level:?}");
        cluster.run(create("/windows", 0o644));
        let kept = read_attributes(&cluster.0.rows, &path("/windows")).unwrap().extended;
        assert_eq!(kept.len(), usize::from(level == 6), "{kept:?}");
        cluster.0.check();
    }
}

#[test]
fn the_umask_applies_wherever_no_mode_was_chosen() {
    let mut cluster = Cluster::at(6);
    assert_eq!(cluster.run_with_umask(0o077, create("/d/private", 0o644)), 0o600);
    assert_eq!(read::stat(&cluster.0.rows, &path("/d")).unwrap().mode, 0o700);
    assert_eq!(cluster.run_with_umask(0o002, create("/shared", 0o644)), 0o664);
    assert_eq!(cluster.run_with_umask(0o077, create("/chosen", 0o640)), 0o640);
    assert_eq!(cluster.run_with_umask(0o027, copy("/shared", "/copy")), 0o640);
    assert_eq!(cluster.run_with_umask(0, create("/d/private", 0o644)), 0o600);
}

#[test]
fn joined_files_are_as_private_as_each_of_their_parts() {
    for (level, expected) in [(5, 0o644), (6, 0o600)] {
        let mut cluster = Cluster::at(level);
        cluster.run(create("/header", 0o644));
        cluster.run(create("/salaries", 0o600));
        let join = ClientCommand::Copy(CopyFiles {
            sources: vec![path("/header"), path("/salaries")],
            to: path("/joined"),
            replace: false,
            parents: false,
            keep_time: false,
        });
        assert_eq!(cluster.run(join), expected, "{level}");
    }
}
