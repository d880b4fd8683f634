//! What this master remembers of its peers' directories, so that an old copy or an emptied directory cannot rejoin unnoticed.
//!
//! A master that has lost votes or log entries may vote twice and undo what was acknowledged. Every start of a master raises
//! a synced boot counter. Peers remember the highest (boot, incarnation) of each master. They refuse a lower boot, an equal
//! one of another run of the process, and any boot of another directory: the first half of an incarnation identifies the
//! directory, the second half the run. While this master itself has neither voted nor logged anything, nothing can be undone
//! yet: it only records what it sees, so that a first set-up may be repeated.
//!
//! It also remembers which feature level each peer knows.

use std::collections::BTreeMap;
use std::path::PathBuf;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::hello::PeerInfo;
use gabion_protocol::ids::Incarnation;
use gabion_protocol::keys::Role;
use parking_lot::Mutex;

use crate::store::{StoreError, durable};

const FIRST_LINE: &str = "gabion peers 2";

/// Why a directory may be older than the one that the peers know.
pub const STALE_WHY: &str =
    "the directory was emptied or restored from a copy, or two processes are running with the same id";
/// What an operator should do about it.
pub const STALE_HELP: &str = "if this master's disk is not mounted, mount it and restart the master; otherwise \
    remove this master, then add it again with a new id and an empty directory";

type Seen = BTreeMap<u64, (u64, Incarnation)>;

/// Boot and incarnation of each peer, in memory and, once this master refuses stale directories, in a file.
#[derive(Debug)]
pub(crate) struct Peers {
    path: PathBuf,
    /// This is never locked during a sync, because the threads that send heartbeats read it.
    state: Mutex<State>,
    /// Held while the list or its file changes.
    writing: Mutex<()>,
}

#[derive(Debug, Clone, Default)]
struct State {
    enforced: bool,
    seen: Seen,
    /// The highest feature level that each peer named last. It is not stored: what counts is which program runs at the
    /// moment.
    levels: BTreeMap<u64, u32>,
}

/// Returns the master id of a peer, or an error if the peer does not identify itself as a master.
pub(crate) fn master_id(from: &PeerInfo) -> Result<u64, WireError> {
    let refused = || {
        WireError::new(
            ErrorCode::WrongRole,
            format!(
                "{} connected to a raft address, which only masters may use",
                from.identity
            ),
        )
        .help("connect to the masters' client addresses instead")
    };
    if from.identity.role != Role::Master {
        return Err(refused());
    }
    from.identity.name_and_root().0.parse().map_err(|_| refused())
}

impl Peers {
    /// Reads the list of peers from the file `path`. If the file exists, stale directories are refused from the start.
    pub(crate) fn open(path: PathBuf) -> Result<Self, StoreError> {
        let mut state = State::default();
        if let Some(bytes) = durable::read_file(&path)? {
            let text = String::from_utf8_lossy_owned(bytes);
            state.seen = parse(&text).ok_or_else(|| StoreError::damaged(&path, "it is not a valid list of peers"))?;
            state.enforced = true;
        }
        Ok(Self {
            path,
            state: Mutex::new(state),
            writing: Mutex::default(),
        })
    }

    /// Makes this master refuse stale directories from here on. The list of peers is durable when this returns.
    pub(crate) fn enforce(&self) -> Result<(), StoreError> {
        let _writing = self.writing.lock();
        let state = self.state.lock().clone();
        if !state.enforced {
            durable::write_file(&self.path, render(&state.seen).as_bytes())?;
            self.state.lock().enforced = true;
        }
        Ok(())
    }

    /// Checks that the peer's directory is not older than the one that this master remembers, and returns the peer's master
    /// id.
    ///
    /// # Errors
    /// `StaleDirectory` if it is; `WrongRole` if the peer is not a master.
    pub(crate) fn check(&self, from: &PeerInfo) -> Result<u64, WireError> {
        judge(&self.state.lock(), from)
    }

    /// Returns the highest feature level that master `id` named last; `None` if it has not connected since this master
    /// started.
    pub(crate) fn level(&self, id: u64) -> Option<u32> {
        self.state.lock().levels.get(&id).copied()
    }

    /// Remembers boot, incarnation and feature level of an authenticated peer; durable when this returns.
    ///
    /// # Errors
    /// As [`Self::check`], and `DiskFailed` if the list of peers cannot be written.
    pub(crate) fn remember(&self, from: &PeerInfo) -> Result<(), WireError> {
        let (id, start) = (self.check(from)?, (from.boot, from.incarnation));
        self.state.lock().levels.insert(id, from.level);
        if self.state.lock().seen.get(&id) == Some(&start) {
            return Ok(());
        }
        let _writing = self.writing.lock();
        // Another connection may have changed the list meanwhile.
        self.check(from)?;
        let State { enforced, mut seen, .. } = self.state.lock().clone();
        if seen.insert(id, start) == Some(start) {
            return Ok(());
        }
        // The file is written before the memory is changed: if writing fails, it is tried again when the peer connects again.
        if enforced {
            durable::write_file(&self.path, render(&seen).as_bytes())
                .map_err(|error| WireError::new(ErrorCode::DiskFailed, error.to_string()))?;
        }
        self.state.lock().seen = seen;
        Ok(())
    }
}

/// Returns the master id of a peer, or refuses it if its directory is stale and this master refuses such directories.
fn judge(state: &State, from: &PeerInfo) -> Result<u64, WireError> {
    let id = master_id(from)?;
    let seen = state.seen.get(&id).copied().filter(|_| state.enforced);
    match seen {
        Some((boot, incarnation))
            if from.incarnation.0[..8] != incarnation.0[..8]
                || from.boot < boot
                || (from.boot == boot && from.incarnation != incarnation) =>
        {
            let detail = if from.boot == boot {
                ", so it has been emptied or replaced".to_owned()
            } else {
                format!(
                    " (its start counter is {}, and the last value they saw was {boot})",
                    from.boot
                )
            };
            Err(WireError::new(
                ErrorCode::StaleDirectory,
                format!(
                    "the directory of master {id} is stale: it is not the copy that the other masters last saw{detail}"
                ),
            )
            .why(STALE_WHY)
            .help(STALE_HELP))
        }
        Some(_) | None => Ok(id),
    }
}

fn render(seen: &Seen) -> String {
    let mut text = format!("{FIRST_LINE}\n");
    for (id, (boot, incarnation)) in seen {
        text.push_str(&format!("{id} {boot} {incarnation}\n"));
    }
    text
}

fn parse(text: &str) -> Option<Seen> {
    let mut lines = text.lines();
    if lines.next()? != FIRST_LINE {
        return None;
    }
    lines
        .map(|line| {
            let mut words = line.split(' ');
            let (id, boot, incarnation) = (words.next()?, words.next()?, words.next()?);
            let seen = (boot.parse().ok()?, incarnation.parse().ok()?);
            words.next().is_none().then_some((id.parse().ok()?, seen))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use gabion_protocol::keys::Identity;

    use super::*;

    const LIFE: [u8; 8] = [5; 8];

    fn master(boot: u64, run: u8) -> PeerInfo {
        lived(LIFE, boot, run)
    }

    fn lived(life: [u8; 8], boot: u64, run: u8) -> PeerInfo {
        let mut incarnation = Incarnation([run; 16]);
        incarnation.0[..8].copy_from_slice(&life);
        PeerInfo {
            identity: Identity {
                role: Role::Master,
                id: "7".into(),
            },
            boot,
            incarnation,
            level: 1,
            nonce: [0; 16],
        }
    }

    #[test]
    fn an_older_or_copied_directory_is_refused_also_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Peers::open(dir.path().join("peers")).unwrap();
        let peers = open();
        peers.remember(&master(9, 9)).unwrap();
        peers.remember(&master(3, 1)).unwrap();
        peers.enforce().unwrap();
        let peers = open();
        assert!(peers.check(&master(3, 1)).is_ok());
        assert_eq!(peers.check(&master(2, 9)).unwrap_err().code, ErrorCode::StaleDirectory);
        assert_eq!(peers.check(&master(3, 2)).unwrap_err().code, ErrorCode::StaleDirectory);
        peers.remember(&master(4, 2)).unwrap();
        assert!(open().check(&master(3, 1)).is_err());
        for boot in 1..20 {
            let emptied = lived([6; 8], boot, 7);
            assert!(peers.check(&emptied).is_err(), "start {boot} of an emptied directory");
            assert!(peers.remember(&emptied).is_err());
        }
        let mut client = master(1, 1);
        client.identity.role = Role::Client;
        assert_eq!(peers.check(&client).unwrap_err().code, ErrorCode::WrongRole);
    }

    #[test]
    fn the_level_is_that_of_the_program_that_runs_now() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Peers::open(dir.path().join("peers")).unwrap();
        let of = |boot, level| PeerInfo {
            level,
            ..master(boot, 1)
        };
        let peers = open();
        peers.enforce().unwrap();
        assert_eq!(peers.level(7), None, "it was not heard");
        peers.remember(&of(3, 2)).unwrap();
        assert_eq!(peers.level(7), Some(2));
        peers.remember(&of(4, 1)).unwrap();
        assert_eq!(peers.level(7), Some(1), "started again, with an older program");
        peers.remember(&of(3, 2)).unwrap_err();
        assert_eq!(peers.level(7), Some(1), "one that is turned away says nothing");
        assert_eq!(open().level(7), None);
    }

    #[test]
    fn a_damaged_list_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("peers");
        for text in [
            "",
            "gabion peers 3\n",
            "gabion peers 2\n1 2\n",
            "gabion peers 2\nx 2 3\n",
        ] {
            durable::write_file(&path, text.as_bytes()).unwrap();
            assert!(Peers::open(path.clone()).is_err(), "{text:?}");
        }
    }
}
