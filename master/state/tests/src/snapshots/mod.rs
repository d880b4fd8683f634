//! What feature level 4 adds to snapshots. `namespace::snapshots` has the basic rules.
//!
//! | module | subject |
//! |---|---|
//! | `costs` | the rows that commands, diffs and pruning read and write |
//! | `schedules` | periods, expiry, limits and locks, under wrong clocks |

mod costs;
mod schedules;

use gabion_protocol::keys::{Identity, Role};

use super::*;

/// A state machine at the newest level, with the leader's wall clock.
struct World {
    machine: Machine,
    wall_ms: i64,
}

impl World {
    /// Starts on Thursday, 2024-02-01 at 10:20, with the directory `/d`.
    fn new() -> Self {
        let mut machine = Machine::new();
        machine.apply(&Command::SetLevel { level: LEVEL_KNOWN }).0.unwrap();
        let mut world = Self {
            machine,
            wall_ms: 1_706_782_800_000,
        };
        world.run(mkdir("/d")).unwrap();
        world
    }

    /// Returns `op` in a session of its own, because these tests outlast sessions.
    fn command(&self, role: Role, op: ClientCommand) -> Command {
        let plain = Client::new(&self.machine, self.machine.index).command(op);
        let request = ClientRequest {
            wall_ms: self.wall_ms,
            ..plain.client_request().unwrap().clone()
        };
        let key = Identity {
            role,
            id: "key".to_owned(),
        };
        sent_by(Sender { key, user: None }, request)
    }

    fn run_as(&mut self, role: Role, op: ClientCommand) -> Result<Outcome, Refusal> {
        self.machine.apply(&self.command(role, op)).0
    }

    fn run(&mut self, op: ClientCommand) -> Result<Outcome, Refusal> {
        self.run_as(Role::Operator, op)
    }

    fn count(&self, kind: key::Kind) -> usize {
        self.machine
            .rows
            .0
            .range(vec![kind as u8]..vec![kind as u8 + 1])
            .count()
    }
}

fn snapshot(at: &str, name: &str) -> ClientCommand {
    ClientCommand::CreateSnapshot {
        path: path(at),
        name: name.to_owned(),
    }
}

fn forget(at: &str, name: &str) -> ClientCommand {
    ClientCommand::RemoveSnapshot {
        path: path(at),
        name: name.to_owned(),
    }
}
