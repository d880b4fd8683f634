//! An operator keeps the tree's quota tight.
//!
//! The usage is that of the tree, and no call takes it beyond a limit. Competing writers get at most the room that is left. `df`
//! shows the limit, and all reservations are released in the end.

use std::time::Duration;

use futures_util::future::join_all;
use gabion_client::{ErrorCode, QuotaLimits, QuotaUse};

use crate::faults::choose;
use crate::known::{self, Breach};
use crate::operators::upgrade;
use crate::run;
use crate::tree::feature::Feature;
use crate::tree::site::{at, must};
use crate::tree::state::{Record, Tree};
use crate::workload::{is_accepted, next_number, one_in, put};

const RIVAL_BYTES: u64 = 1000;
/// Longer than the lease of an upload.
const RELEASE_MAX: Duration = Duration::from_secs(120);
/// `statfs` rounds to blocks of at most this size.
const BLOCK_MAX: u64 = 1 << 20;

#[derive(Default)]
pub(super) struct Quotas(QuotaLimits);

impl Feature for Quotas {
    const NAME: &'static str = "quotas";

    async fn step(&mut self, tree: &mut Tree) {
        if one_in(3) {
            self.compete(tree).await;
        }
        let used = self.usage(tree).await;
        let limits = QuotaLimits {
            bytes: (!one_in(4)).then(|| used.bytes + choose(&[1000, 4000, 20_000, 200_000, 3 << 20])),
            entries: one_in(4).then(|| used.entries + fastrand::u64(1..6)),
        };
        self.set(tree, limits).await;
        if let Some(limit) = limits.bytes.filter(|_| tree.is_calm && one_in(4)) {
            check_df(tree, limit).await;
        }
    }

    fn notice(
        &mut self,
        tree: &mut Tree,
        Record {
            call, before, after, ..
        }: &Record,
    ) {
        if self.0 != QuotaLimits::default() && after.bytes() != before.bytes() {
            tree.pairs.add_within(after, &call.path, Self::NAME);
        }
        let fits =
            |limit: Option<u64>, before: u64, after: u64| after <= before || limit.is_none_or(|limit| after <= limit);
        let [old, new] = [before, after].map(|image| image.0.len() as u64 - 1);
        assert!(
            fits(self.0.bytes, before.distinct_bytes(), after.distinct_bytes()) && fits(self.0.entries, old, new),
            "{call} has exceeded {:?}",
            self.0
        );
    }

    async fn check(&mut self, tree: &mut Tree) {
        run::until("the reservations are released", RELEASE_MAX, async || {
            let used = self.usage(tree).await;
            (used.reserved_bytes, used.reserved_entries) == (0, 0)
        })
        .await;
    }
}

impl Quotas {
    async fn set(&mut self, tree: &Tree, limits: QuotaLimits) {
        tree.site.set_quota(limits).await;
        self.0 = limits;
    }

    async fn usage(&self, tree: &Tree) -> QuotaUse {
        let used = tree.site.quota().await;
        assert_eq!(used.limits, self.0, "the tree has the wrong limits");
        // Old versions count too.
        if !tree.settings.contains("versions") {
            // Each name of a file counts without a quota, and until the first tick after the upgrade.
            let (least, entries) = (tree.image.distinct_bytes(), tree.image.0.len() as u64 - 1);
            let most = if tree.is_calm && !upgrade::is_pending() && self.0 != QuotaLimits::default() {
                least
            } else {
                tree.image.bytes()
            };
            assert!(
                [least, most].contains(&used.bytes) && used.entries == entries,
                "the tree has {least} bytes and {entries} entries, but {used:?}"
            );
        }
        used
    }

    /// Lets three writers compete for less room than they need.
    async fn compete(&mut self, tree: &Tree) {
        // Only a quota counts a linked file once.
        let (bytes, entries) = (Some(u64::MAX), None);
        self.set(tree, QuotaLimits { bytes, entries }).await;
        let (used, room, limits_bytes) = (self.usage(tree).await, fastrand::u64(1..3), fastrand::bool());
        let limits = QuotaLimits {
            bytes: limits_bytes.then_some(used.bytes + room * RIVAL_BYTES),
            entries: (!limits_bytes).then_some(used.entries + room),
        };
        self.set(tree, limits).await;
        let client = &tree.site.team;
        let add = async |name| {
            let path = at(&format!("{name}{}", next_number()));
            let create = async || match limits_bytes {
                true => put(client, &path, &[1; RIVAL_BYTES as usize]).await,
                false => client.create_dir(&path).await.map(drop),
            };
            must(async || is_accepted(create().await, ErrorCode::QuotaExceeded))
                .await
                .then_some(path)
        };
        let admitted = Vec::from_iter(join_all(["/x", "/y", "/z"].map(&add)).await.into_iter().flatten());
        // A reservation may be larger than its upload, and keep another one out.
        let least = if limits_bytes || used.reserved_entries > 0 {
            0
        } else {
            room
        };
        assert!(
            (least..=room).contains(&(admitted.len() as u64)),
            "{limits:?} has admitted {admitted:?} after {used:?}"
        );
        for path in admitted {
            must(async || client.delete(&path).await).await;
        }
        tracing::info!("tree: writers have competed for a quota");
    }
}

async fn check_df(tree: &Tree, limit: u64) {
    // A mount caches these figures.
    tokio::time::sleep(Duration::from_secs(2)).await;
    for mounted in &tree.doors.mounts {
        let size = mounted
            .superuser()
            .statfs(mounted.top)
            .await
            .expect("the mount is healthy");
        if size.abs_diff(limit) > BLOCK_MAX {
            let facts = tree.facts(["statfs"]);
            known::report(
                Breach::WrongReport,
                &facts,
                format!("df shows {size} bytes for a quota of {limit}"),
            );
        }
    }
}
