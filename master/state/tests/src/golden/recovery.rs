//! Restores and backups: rows and commands.

use super::*;
use gabion_state::recovery::RecoveryStep;

pub(super) fn all(golden: &mut Golden) {
    let restore = Restore {
        restored_ms: 1,
        state_of_ms: Some(2),
        is_open: true,
        first_unknown_server: SERVER,
        removed_servers: [ServerId(4)].into(),
    };
    golden.row("restore", &RestoreKey, &restore);
    golden.row("last_backup", &LastBackupKey, &LastBackup { at: StateTime(5) });
    let begin = RecoveryStep::Restore {
        timeline: Timeline(1),
        restored_ms: 2,
        state_of_ms: Some(3),
    };
    let adopt = RecoveryStep::Adopt {
        server: SERVER,
        replicas: vec![(CHUNK, NUMBER)],
    };
    let steps = [
        ("restore", begin),
        ("adopt", adopt),
        ("finish", RecoveryStep::Finish),
        ("backed_up", RecoveryStep::BackedUp),
    ];
    for (name, step) in steps {
        golden.command(&format!("recovery.{name}"), &Command::Recovery(step));
    }
}
