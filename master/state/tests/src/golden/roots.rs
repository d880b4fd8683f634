//! The rotation of the root key: its rows and commands.

use super::*;
use gabion_state::events::note;

pub(super) fn all(golden: &mut Golden) {
    golden.row("oldest_root", &OldestRootKey, &OldestRoot(2));
    golden.row("server_root", &ServerRootKey(ServerId(3)), &ServerRoot(4));
    let register = Command::RegisterServer {
        name: "c".to_owned(),
        root: 2,
        registration: Registration {
            server: Some(ServerId(3)),
            incarnation: Incarnation([4; 16]),
            boot: 5,
            address: "a".to_owned(),
            rack: "r".to_owned(),
        },
    };
    golden.command("register_server_with_root", &register);
    let event = note("A", "b", 1);
    golden.command("retire_roots", &Command::RetireRoots { oldest: 2, event });
}
