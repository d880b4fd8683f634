//! An operator confines the keys that work in the tree, and changes and revokes those of guests.
//!
//! A key can do exactly what the last acknowledged change allows. The preview of a grant names whatever it reveals beyond the tree.

use gabion_client::{AttributeFilter, Client, ErrorCode, Identity, Ino, KeyChange, Right, Role};
use rustix::io::Errno;

use crate::cluster;
use crate::faults::choose;
use crate::known::{self, Breach};
use crate::operators::upgrade;
use crate::tree::doors::library;
use crate::tree::feature::Feature;
use crate::tree::model::call::Action;
use crate::tree::site::{at, connect, grant, insist, must, top};
use crate::tree::state::Tree;
use crate::workload::{is_accepted, next_number, one_in};

#[derive(Default)]
pub(super) struct Grants(Option<Guest>);

struct Guest {
    name: String,
    client: Client,
    right: Option<Right>,
}

impl Feature for Grants {
    const NAME: &'static str = "grants";

    async fn step(&mut self, tree: &mut Tree) {
        if tree.settings.insert(Self::NAME) {
            for key in ["team", "mount0", "mount1"] {
                tree.site.grant(key, Some(Right::Manage)).await;
            }
        }
        self.check(tree).await;
        let mut guest = match self.0.take() {
            Some(guest) if guest.right.is_some() && one_in(4) => return guest.revoke(tree).await,
            Some(guest) => guest,
            None => {
                // Some guests are people whom the key `team` has signed in, as the web console does.
                let issuer = if !upgrade::is_pending() && one_in(2) {
                    "team/"
                } else {
                    ""
                };
                let name = format!("{issuer}guest{}", next_number());
                Guest {
                    client: connect(cluster::client_config(Role::Client, &name)).await,
                    name,
                    right: None,
                }
            }
        };
        let others = [None, Some(Right::Read), Some(Right::Write)]
            .into_iter()
            .filter(|right| *right != guest.right);
        let (right, operator) = (choose(&Vec::from_iter(others)), tree.site.admin.operator());
        let preview = must(async || operator.change_keys(grant(&guest.name, right), false).await).await;
        tree.site.grant(&guest.name, right).await;
        if std::mem::replace(&mut guest.right, right).is_none() {
            guest.look_for_history(tree, &preview.warnings.concat()).await;
        }
        self.0 = Some(guest);
        self.check(tree).await;
    }

    async fn check(&mut self, tree: &mut Tree) {
        let (Some(guest), Some(file)) = (&self.0, tree.image.any_file("")) else {
            return;
        };
        let mode = tree.image.0[&file]
            .permissions
            .expect("the file has been observed")
            .mode;
        for (call, is_allowed) in [
            (Action::List.at(""), guest.right.is_some()),
            (Action::Read.at(&file), guest.right.is_some()),
            (Action::SetMode(mode).at(&file), guest.right == Some(Right::Write)),
        ] {
            let (result, expected) = (
                library::call(&guest.client, &call, &tree.image).await,
                is_allowed.then_some(true),
            );
            assert_eq!(
                result,
                expected.ok_or(Errno::ACCESS),
                "{call} with the right {:?}",
                guest.right
            );
        }
        tree.meet(Self::NAME, &file);
    }
}

impl Guest {
    async fn look_for_history(&self, tree: &Tree, warnings: &str) {
        let snapshots = must(async || self.client.snapshots(Some(&top())).await).await;
        let trash = must(async || self.client.trash_all().await).await.entries;
        let mut reads_version = false;
        if tree.settings.contains("versions")
            && let Some((file, old)) = tree
                .site
                .versions("")
                .await
                .iter()
                .find(|(_, version)| version.is_old && !version.is_marker)
        {
            let names = self.client.at(Ino::ROOT);
            reads_version = insist(async || names.open_version(&at(file), old.id(), AttributeFilter::None).await)
                .await
                .is_ok();
        }
        for (is_readable, word, fact) in [
            (!snapshots.is_empty(), "snapshot", "the key can read snapshots"),
            (!trash.is_empty(), "trash", "the key can read the trash"),
            (reads_version, "version", "the key can read old versions"),
        ] {
            if is_readable && !warnings.contains(word) {
                known::report(
                    Breach::WiderAccess,
                    &tree.facts(["grant", fact]),
                    format!("the preview says {warnings:?}"),
                );
            }
        }
    }

    async fn revoke(self, tree: &Tree) {
        let (operator, holder) = (
            tree.site.admin.operator(),
            must(async || self.client.open_holder().await).await.id(),
        );
        let change = KeyChange::Revoke(Identity {
            role: Role::Client,
            id: self.name,
        });
        must(async || operator.change_keys(change.clone(), true).await).await;
        let works = must(async || is_accepted(self.client.rights().await, ErrorCode::WrongKey)).await;
        assert!(!works, "a revoked key still works");
        let holders = must(async || operator.holders(None).await).await;
        assert!(
            holders.iter().all(|other| other.id != holder),
            "a revoked key still has its holder"
        );
        tracing::info!("tree: a key was revoked");
    }
}
