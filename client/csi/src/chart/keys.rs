//! Creates the Secrets of a cluster. A template cannot do that, because each rendering would generate another root key.

use gabion_protocol::keys::{Identity, KeyFile, Role, RootKey, hex};

use crate::kubernetes::Kubernetes;
use crate::messages::{KEY_ENTRY, Strings};
use crate::status::{Code, Status};

/// The keys that have a Secret of their own.
const HOLDERS: [(&str, Role); 4] = [
    ("admin", Role::Operator),
    ("backup", Role::Operator),
    ("controller", Role::Operator),
    ("gateway", Role::Client),
];
const TOKEN_ENTRY: &str = "token";

/// Creates the root key and the HTTP token unless they exist, and derives all other keys.
pub(crate) async fn create(kubernetes: &Kubernetes, release: &str, chunkservers: u32) -> Result<(), Status> {
    let root = root_key(kubernetes, release).await?;
    let issue = |role, id: &str| {
        root.issue(&Identity {
            role,
            id: id.to_owned(),
        })
        .to_text()
    };
    for (name, role) in HOLDERS {
        let entries = one_entry(KEY_ENTRY, issue(role, name));
        kubernetes.put_secret(&format!("{release}-{name}"), &entries).await?;
    }
    let names = (1..=chunkservers).map(|number| format!("c{number}"));
    let keys: Strings = names
        .map(|name| (name.clone(), issue(Role::Chunkserver, &name)))
        .collect();
    kubernetes.put_secret(&format!("{release}-chunkserver"), &keys).await?;

    let mut token = [0; 32];
    getrandom::fill(&mut token).map_err(|error| Code::Internal.because(error))?;
    match kubernetes
        .create_secret(&format!("{release}-http"), &one_entry(TOKEN_ENTRY, hex(&token)))
        .await
    {
        Err(status) if status.code != Code::AlreadyExists => Err(status),
        _ => Ok(()),
    }
}

async fn root_key(kubernetes: &Kubernetes, release: &str) -> Result<RootKey, Status> {
    let name = format!("{release}-root");
    let text = match kubernetes.secret(&name, KEY_ENTRY).await? {
        Some(text) => text,
        None => {
            if kubernetes
                .secret(&format!("{release}-admin"), KEY_ENTRY)
                .await?
                .is_some()
            {
                return Err(Code::FailedPrecondition.because(format!(
                    "the Secret {name} is missing, but {release}-admin shows that the cluster had a root key; restore it \
                     from your copy, because the existing data cannot be used with a new one"
                )));
            }
            let text = KeyFile::new_root().to_text();
            kubernetes
                .create_secret(&name, &one_entry(KEY_ENTRY, text.clone()))
                .await?;
            tracing::info!(secret = name, "created the root key");
            text
        }
    };
    RootKey::from_text(&text)
        .map_err(|why| Code::FailedPrecondition.because(format!("the Secret {name} holds no root key: {why}")))
}

fn one_entry(name: &str, value: String) -> Strings {
    [(name.to_owned(), value)].into()
}
