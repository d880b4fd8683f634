//! The messages that show and revoke a person.

use crate::keys::{Identity, Role, hex};
use crate::messages::encode;
use crate::messages::master::{Credential, CredentialKind, DefaultAccess, KeyChange, Person, S3Owner};
use crate::path::FsPath;

#[test]
fn people_and_their_credentials() {
    let (role, name) = (Role::Client, || "a".to_owned());
    let owner = Identity { role, id: name() };
    assert_eq!(encode(&KeyChange::RevokePerson(name())), [4, 1, b'a']);
    let (names, path) = (vec![name()], FsPath::root());
    assert_eq!(encode(&KeyChange::Forget { names, path }), [5, 1, 1, b'a', 1, b'/']);
    assert_eq!(encode(&S3Owner::Person(owner.clone())), [0, 2, 1, b'a']);
    let joint = S3Owner::Joint {
        creator: owner.clone(),
        namesake: Identity { role, id: "b".into() },
    };
    assert_eq!(encode(&joint), [2, 2, 1, b'a', 2, 1, b'b']);
    let credential = Credential {
        kind: CredentialKind::Link,
        name: Some(name()),
        owner,
        parent: None,
        path: Some(FsPath::root()),
        expires_ms: Some(1),
    };
    let person = Person {
        default: DefaultAccess::None,
        keys: Vec::new(),
        groups: Vec::new(),
        credentials: vec![credential],
        more: true,
    };
    assert_eq!(hex(&encode(&person)), "01000001030101610201610001012f010201");
}
