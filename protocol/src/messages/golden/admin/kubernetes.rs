//! Issued keys, and the count behind the probe `/repaired`.

use crate::messages::encode;
use crate::messages::master::{ChunkserverCall, IssuedKey, KeyRequest, Response};

#[test]
fn issued_keys_and_degraded_chunks() {
    assert_eq!(encode(&KeyRequest::Issue { name: "a".to_owned() }), [3, 1, b'a']);
    assert_eq!(encode(&Response::IssuedKey(IssuedKey("k".to_owned()))), [87, 1, b'k']);
    assert_eq!(encode(&ChunkserverCall::CountDegraded { within_ms: 7 }), [10, 7]);
    assert_eq!(encode(&Response::DegradedChunks(Some(7))), [88, 1, 7]);
}
