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

/// Mirrors `count` files of this `mode` that are in both `/m/home` and `/m/public`. At the source, each then loses its public name, and
/// gets a `change`.
fn former_links_stay_private(count: usize, (bytes, mode): (&[u8], u32), change: impl Fn(&mut World, &str)) {
    let (mut source, mut target) = pair_at(6);
    for (directory, mode) in [("/m/home", 0o700), ("/m/public", 0o755)] {
        source.run(mkdir(directory)).unwrap();
        source.chmod(directory, mode);
    }
    source.chmod("/m", 0o755);
    let names = Vec::from_iter((0..count).map(|number| ["home", "public"].map(|at| format!("/m/{at}/{number}"))));
    for [private, public] in &names {
        put(&mut source, private, bytes);
        source.chmod(private, mode);
        let file = source.inode_at(private);
        source.edit_at(public, EditAction::HardLink { file }).unwrap();
    }
    target.follow(&mut source);
    let base = source.dump();
    for [private, public] in &names {
        source.run(remove(public, false)).unwrap();
        change(&mut source, private);
    }
    target.begin(&mut source);
    while !target.receive(&source, UNLIMITED, count.div_ceil(8)) {
        assert_eq!(target.exposed(), [""; 0]);
    }
    let mut undone = target.fork();
    undone.advance(RoundAction::Undo);
    undone.complete(&source);
    undone.assert_shows(&base);
    target.complete_privately(&source);
    target.assert_shows(&source.dump());
}

#[test]
fn the_former_public_name_of_a_hard_link_shows_no_secret() {
    former_links_stay_private(2, (SECRET, 0o600), |source, file| source.chmod(file, 0o644));
    // The mirror's row does not list the last of 260 files.
    for count in [2, 260] {
        former_links_stay_private(count, (b"public", 0o644), |source, file| {
            source.write_at(file, 0, SECRET).unwrap();
        });
    }
}
