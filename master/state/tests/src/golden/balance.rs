//! Everything of copies that move from full servers to emptier ones: rows and commands.

use super::*;
use gabion_state::balance::ReplicaMove;
use gabion_state::key::{Balance, BalanceKey, Move, MoveKey};

pub(super) fn all(golden: &mut Golden) {
    let (from, to) = (SERVER, ServerId(4));
    let row = Move {
        from,
        source_replica: NUMBER,
        to,
        target_replica: ReplicaNumber(300),
    };
    golden.row("move", &MoveKey(CHUNK), &row);
    golden.row("meta.balance", &BalanceKey, &Balance { runs: false });
    let planned = vec![Replica {
        server: SERVER,
        number: NUMBER,
        state: ReplicaState::Live,
    }];
    let moves = vec![ReplicaMove {
        chunk: CHUNK,
        planned,
        from,
        to,
    }];
    golden.command("move_copies", &Command::MoveReplicas { moves });
    golden.client("set_balance", ClientCommand::SetBalance { runs: false });
}
