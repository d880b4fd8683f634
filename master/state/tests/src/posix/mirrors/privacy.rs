//! No step of a round or a rollback shows a private file to other users.

use gabion_protocol::limits::DEPTH_MAX;

use super::*;

const SECRET: &[u8] = b"secret";

impl World {
    fn chmod(&mut self, at: &str, mode: u32) {
        let (path, mode, modified_ms) = (path(at), Some(mode), None);
        self.run(ClientCommand::SetAttributes {
            path,
            mode,
            modified_ms,
        })
        .unwrap();
    }

    /// Returns the paths at which everybody can read [`SECRET`].
    fn exposed(&self) -> Vec<String> {
        let (mut closed, mut found) = (Vec::<String>::new(), Vec::new());
        for (at, ino) in self.walk("/m") {
            let inode = key::require(&self.machine.rows, &InodeKey(ino)).unwrap();
            if inode.mode & 0o004 == 0 || closed.iter().any(|above| at.starts_with(above)) {
                closed.push(format!("{at}/"));
            } else if inode.file().is_some() && self.read(Ino::ROOT, &at).starts_with(SECRET) {
                found.push(at);
            }
        }
        found
    }

    /// Applies one more change of the current round, and returns whether that was the last.
    fn step_privately(&mut self, source: &Self) -> bool {
        let is_last = self.receive(source, UNLIMITED, 1);
        assert_eq!(self.exposed(), [""; 0]);
        is_last
    }

    fn complete_privately(&mut self, source: &Self) {
        while !self.step_privately(source) {}
        while self.mirror().round.is_some() {
            self.advance(RoundAction::Finish);
            assert_eq!(self.exposed(), [""; 0]);
        }
        self.machine.check();
    }
}

/// Mirrors a private directory with secrets and a public one, and then `change`. The round is also rolled back after each step.
fn stays_private(change: impl Fn(&mut World)) {
    let (mut source, mut target) = pair_at(6);
    for directory in ["/m/home", "/m/home/d", "/m/public"] {
        source.run(mkdir(directory)).unwrap();
        source.chmod(directory, 0o755);
    }
    for file in ["/m/home/f", "/m/home/d/f"] {
        put(&mut source, file, SECRET);
        source.chmod(file, 0o644);
    }
    source.chmod("/m", 0o755);
    assert_eq!(source.exposed().len(), 2);
    source.chmod("/m/home", 0o700);
    target.follow(&mut source);
    let base = source.dump();

    change(&mut source);
    assert_eq!(source.exposed(), [""; 0]);
    target.begin(&mut source);
    loop {
        let is_last = target.step_privately(&source);
        let mut undone = target.fork();
        undone.advance(RoundAction::Undo);
        undone.complete_privately(&source);
        undone.assert_shows(&base);
        if is_last {
            break;
        }
    }
    target.complete_privately(&source);
    target.assert_shows(&source.dump());
}

#[test]
fn removed_and_replaced_entries_stay_private() {
    stays_private(|source| {
        source.run(remove("/m/home/d", true)).unwrap();
        put(source, "/m/home/new", SECRET);
        source.run(rename("/m/home/new", "/m/home/f", true)).unwrap();
    });
}

#[test]
fn a_directory_opens_only_after_its_secrets_are_gone() {
    stays_private(|source| {
        source.run(remove("/m/home/d/f", false)).unwrap();
        source.chmod("/m/home/f", 0o600);
        source.chmod("/m/home", 0o755);
    });
    stays_private(|source| {
        source.run(remove("/m/home/d/f", false)).unwrap();
        source.run(rename("/m/home/d", "/m/public/d", false)).unwrap();
    });
}

#[test]
fn a_file_opens_only_after_its_secret_bytes_are_gone() {
    let (mut source, mut target) = pair_at(6);
    put(&mut source, "/m/f", b"x");
    source.chmod("/m/f", 0o600);
    // One change compares at most 500 extents, so the end of this file changes in a later step than its mode.
    for offset in 1..600 {
        source.write_at("/m/f", offset, b"x").unwrap();
        if offset % 200 == 199 {
            target.follow(&mut source);
        }
    }
    source.write_at("/m/f", 599, b"y").unwrap();
    source.chmod("/m/f", 0o644);
    target.begin(&mut source);
    assert!(!target.receive(&source, UNLIMITED, 1));
    let mode = |world: &World| {
        key::require(&world.machine.rows, &InodeKey(world.inode_at("/m/f")))
            .unwrap()
            .mode
    };
    assert_eq!(target.mirror().round.unwrap().cursor.unwrap().offset, Some(500));
    assert_eq!(mode(&target), 0o600);
    target.complete(&source);
    assert_eq!(mode(&target), 0o644);
}

#[test]
fn a_rollback_opens_a_directory_only_after_its_new_secrets_are_gone() {
    stays_private(|source| {
        source.chmod("/m/public", 0o700);
        put(source, "/m/public/f", SECRET);
        source.chmod("/m/public/f", 0o644);
    });
}

#[test]
fn a_tree_of_the_greatest_depth_can_still_be_parked() {
    let (mut source, mut target) = pair_at(6);
    for removed in ["/m/d/d", "/m/d"] {
        let (path, parents, mode) = (path(&format!("/m{}", "/d".repeat(DEPTH_MAX - 1))), true, 0o755);
        source.run(ClientCommand::Mkdir { path, parents, mode }).unwrap();
        target.follow(&mut source);
        source.run(remove(removed, true)).unwrap();
        target.follow(&mut source);
    }
}
