//! Reading and changing the TLS mode.

use crate::keys::{Identity, Role};
use crate::messages::golden::*;
use crate::tls::TlsMode;

pub(crate) fn tls() -> Vec<String> {
    use master::{Admin, Call, PlainKey, Response, TlsStatus};
    let set = Admin::SetTls {
        mode: TlsMode::Require,
        force: false,
        apply: true,
    };
    let key = PlainKey {
        identity: Identity {
            role: Role::Client,
            id: "k".to_owned(),
        },
        ago_ms: 5,
        address: "a".to_owned(),
        level: 2,
    };
    let status = TlsStatus {
        mode: TlsMode::Prefer,
        old_servers: vec!["c".to_owned()],
        plain_keys: vec![key],
    };
    let mut all = request_lines(&[Admin::TlsStatus, set].map(Call::Admin));
    all.extend(lines("master response", &[Response::Tls(status)]));
    all
}
