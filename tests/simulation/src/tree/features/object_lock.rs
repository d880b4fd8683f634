//! Versions are retained, and an operator tries to delete them. They keep their content until their time, whatever the clocks show.

use std::time::Duration;

use bytes::Bytes;
use gabion_client::versions::{
    DefaultRetention, Governance, Retention, RetentionMode, RetentionPeriod, VersionChange, VersionId,
};
use gabion_client::{AttributeFilter, ChangeOptions, ErrorCode, Ino};
use gabion_simulated_kernel as kernel;

use super::versions;
use crate::operators::upgrade;
use crate::tree::feature::Feature;
use crate::tree::site::{at, insist, must};
use crate::tree::state::Tree;
use crate::workload::{is_accepted, one_in};

const MODE: RetentionMode = RetentionMode::Compliance;
const SHORT_MS: i64 = 3000;

#[derive(Default)]
pub(super) struct ObjectLock(Vec<Retained>);

struct Retained {
    file: String,
    id: VersionId,
    content: Bytes,
    /// The earliest time at which the retention may end.
    end: Duration,
}

impl Feature for ObjectLock {
    const NAME: &'static str = "Object Lock";

    async fn step(&mut self, tree: &mut Tree) {
        // The promises about versions are those of the newest feature level.
        if upgrade::is_pending() {
            return;
        }
        if tree.settings.insert(Self::NAME) {
            versions::enable(tree).await;
        }
        let default = one_in(2).then_some(DefaultRetention {
            mode: MODE,
            period: RetentionPeriod::Days(1),
        });
        versions::change(tree, VersionChange::ObjectLock(default)).await;
        self.check(tree).await;
        if self.0.len() < 4 {
            self.0.extend(retain_any(tree).await);
        }
    }

    async fn check(&mut self, tree: &mut Tree) {
        let names = tree.site.admin.at(Ino::ROOT);
        for retained in std::mem::take(&mut self.0) {
            let (path, id) = (at(&retained.file), retained.id);
            assert!(
                tree.site.read_version(&retained.file, id).await == retained.content,
                "the retained {path} has changed"
            );
            let (_, found) = must(async || {
                names
                    .find_version(&path, Some(id), AttributeFilter::all_with_versions())
                    .await
            })
            .await;
            let delete = async || {
                let deleted = names
                    .delete_version(&path, id, Governance::Bypass, ChangeOptions::default())
                    .await;
                is_accepted(deleted, ErrorCode::Retained)
            };
            // Deleting the current version would change the tree, so that is tried only while it must fail.
            let is_old = found.version_info().is_some_and(|version| version.is_old);
            if (is_old || tree.is_calm && kernel::now() < retained.end) && must(delete).await {
                assert!(kernel::now() >= retained.end, "the retention of {path} has ended early");
                tracing::info!("tree: a retention has expired");
                tree.purged.push(retained.content);
            } else {
                self.0.push(retained);
            }
        }
    }
}

/// Retains the current version of some file for a few seconds.
async fn retain_any(tree: &mut Tree) -> Option<Retained> {
    let mut versions = tree.site.versions("").await;
    versions.retain(|(_, version)| !version.is_old && version.retention.is_none());
    let (file, version) = fastrand::choice(versions)?;
    let (until_ms, began) = (gabion_protocol::process::wall_ms() + SHORT_MS, kernel::now());
    let lock = VersionChange::Retention {
        retention: Some(Retention { mode: MODE, until_ms }),
        bypass_governance: false,
    };
    let locked = match insist(async || tree.site.team.at(Ino::ROOT).update(&at(&file), lock.into()).await).await {
        // The leader's clock has passed the date already.
        Err(error) if error.code() == ErrorCode::InvalidArgument && !tree.is_calm => return None,
        locked => locked.expect("a version can be retained"),
    };
    tracing::info!(file, "tree: a version was retained");
    tree.meet(ObjectLock::NAME, &file);
    let end = began + Duration::from_millis((until_ms - locked.changed_ms).try_into().unwrap_or(0));
    Some(Retained {
        content: tree.image.content(&file)?.clone(),
        id: version.id(),
        file,
        end,
    })
}
