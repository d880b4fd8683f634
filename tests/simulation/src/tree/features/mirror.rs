//! The tree is mirrored to a second cluster, which sometimes takes over and hands back.
//!
//! A target refuses writes, and has the source's files, permissions and versions after a round. Its trash has what the round has
//! removed, replaced or rewritten. A promoted target has the files of a complete round. A failback keeps the changes of both ends.
//! Health says so if the mirror stops protecting the tree.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use gabion_client::procedures::Control;
use gabion_client::procedures::mirror::{self, End, Goal};
use gabion_client::{Client, Error, ErrorCode, QuotaLimits, Right, Role};

use super::takeover::Takeover;
use super::trash;
use crate::cluster::{self, second};
use crate::known::{self, Breach};
use crate::operators::upgrade;
use crate::tree::accesses;
use crate::tree::doors::{Door, library};
use crate::tree::feature::Feature;
use crate::tree::model::call::{Action, Call};
use crate::tree::model::exceptions;
use crate::tree::model::image::Image;
use crate::tree::site::{Site, at, connect, insist, must, top};
use crate::tree::state::{Record, Tree};
use crate::workload::{one_in, pause};

/// The name of the mirror, and of its key at the source.
const MIRROR: &str = "mirror";
const MAX_LAG: Duration = Duration::from_secs(3600);
/// The mirror's service retries at this interval, and health must report a problem after [`RETRIES`] of them.
const RETRY: Duration = Duration::from_secs(10);
const RETRIES: u32 = 4;

#[derive(Default)]
pub(super) struct Mirror(Option<Link>);

struct Link {
    /// The mirror's client of the first cluster, whose key can only read.
    source: Client,
    /// The operator's client of the first cluster, for failbacks.
    admin: Client,
    second: Site,
    takeover: Option<Takeover>,
    /// What programs have written since the last round into files that they have truncated first.
    rewrites: Vec<Bytes>,
}

impl Feature for Mirror {
    const NAME: &'static str = "a mirror";

    async fn step(&mut self, tree: &mut Tree) {
        // The mirror's own key and the takeover need the newest feature level.
        if upgrade::is_pending() {
            return;
        }
        let link = match &mut self.0 {
            Some(link) => link,
            none => none.insert(Link::create(tree).await),
        };
        link.round(tree).await;
        tree.meet(Self::NAME, "");
        if one_in(3) {
            Box::pin(link.fail_over(tree)).await;
        } else if tree.is_calm && one_in(20) {
            tree.site.grant(MIRROR, None).await;
            link.expect_finding(tree, &link.second, "MIRROR_FAILING").await;
            tree.site.grant(MIRROR, Some(Right::Read)).await;
            link.round(tree).await;
        }
    }

    fn notice(&mut self, _: &mut Tree, record: &Record) {
        if let (Some(link), Action::Rewrite(content), true) = (&mut self.0, &record.call.action, record.has_succeeded) {
            link.rewrites.push(content.clone());
        }
    }
}

impl Link {
    async fn create(tree: &Tree) -> Self {
        second::form();
        tree.site.grant(MIRROR, Some(Right::Manage)).await;
        let source = connect(cluster::client_config(Role::Client, MIRROR)).await;
        let second = Site::create(second::client_config).await;
        must(async || mirror::create(MIRROR, (&source, &top()), (&second.admin, &top()), MAX_LAG).await).await;
        must(async || End::find(&source, MIRROR).await?.allow_key(Some(MIRROR)).await).await;
        tree.site.grant(MIRROR, None).await;
        tree.site.grant(MIRROR, Some(Right::Read)).await;
        let admin = tree.site.admin.clone();
        let takeover = match one_in(3) {
            true => None,
            false => Some(Takeover::start(MIRROR, tree, &second).await),
        };
        Self {
            source,
            admin,
            second,
            takeover,
            rewrites: Vec::new(),
        }
    }

    /// Returns the ends in the first and the second cluster.
    async fn ends(&self) -> Result<(End, End), Error> {
        Ok((
            End::find(&self.admin, MIRROR).await?,
            End::find(&self.second.admin, MIRROR).await?,
        ))
    }

    async fn update(&self) -> Result<(), Error> {
        let mut target = End::find(&self.second.admin, MIRROR).await?;
        mirror::pull(&mut target, &self.source, &Control::new()).await.map(drop)
    }

    async fn fail_back(&self) -> Result<(), Error> {
        let (first, second) = self.ends().await?;
        mirror::plan_switch(first, second, Goal::Failback)?
            .apply(&Control::new())
            .await
            .map(drop)
    }

    async fn round(&mut self, tree: &Tree) {
        if let Some(takeover) = &mut self.takeover {
            takeover.before_round(tree).await;
        }
        let before = self.second.observe().await;
        if one_in(3) {
            interrupt(self.update()).await;
        }
        // Both sites have the same quota, so that it would hold after a promotion.
        let used = tree.site.quota().await;
        if used.bytes_left() != Some(0) && used.entries_left() != Some(0) {
            self.second.set_quota(used.limits).await;
        }
        let result = complete(async || self.update().await).await;
        self.second.set_quota(QuotaLimits::default()).await;
        result.expect("a round succeeds if the tree fits the quota");
        let after = self.second.observe().await;
        after.check(&tree.image, &tree.facts(["read the target"]));
        Box::pin(self.audit_trash(tree, &before, &after)).await;
        if tree.is_calm {
            let condition = must(async || self.ends().await?.1.condition().await).await;
            assert_eq!(condition.error, None, "a successful round ends the failure");
        }
        self.compare_versions(tree).await;
        if let Some(takeover) = &mut self.takeover {
            takeover.after_round(tree, &self.second).await;
        }
        let call = Call::random(&tree.image, "");
        if Door::Library.offers(&call, &tree.image) && !matches!(call.action, Action::Read | Action::List) {
            let result = library::call(&self.second.team, &call, &tree.image).await;
            let mut facts = tree.facts(["mirrors", "the directory is the target"]);
            facts.extend(call.facts());
            exceptions::check(&facts, result.expect_err("the target refuses changes"), call);
        }
    }

    /// Empties the target's trash, and checks that it had each entry that a round has taken from the image `before`.
    async fn audit_trash(&mut self, tree: &Tree, before: &Image, after: &Image) {
        let (kept, rewrites) = (trash::drain(&self.second).await, std::mem::take(&mut self.rewrites));
        let mut versions = BTreeSet::new();
        if tree.settings.contains("versions") {
            let files = self.second.version_files("").await;
            versions.extend(files.into_iter().filter_map(|(_, file)| Some(file?.entry.ino.0)));
        }
        let is_rewritten = |old: &Bytes, new: &Bytes| {
            let is_new = |content: &Bytes| new.starts_with(content) && !old.starts_with(content);
            // A file that consists of a hole has nothing to lose.
            old.iter().any(|byte| *byte != 0) && (new.is_empty() || rewrites.iter().any(is_new))
        };
        for (path, node) in &before.0 {
            let is_kept = |name: &String| kept.iter().any(|(at, content)| at == name && *content == node.content);
            let is_safe = match after.names(node.id).next().map(|name| after.content(name)) {
                None => is_kept(path) || versions.contains(&node.id),
                Some(Some(new)) if node.content.as_ref().is_some_and(|old| is_rewritten(old, new)) => {
                    before.names(node.id).any(is_kept)
                }
                Some(_) => true,
            };
            if !is_safe {
                let facts = tree.facts(["mirrors", "read the target's trash"]);
                known::report(
                    Breach::Unrecoverable,
                    &facts,
                    format!("a round has lost {path}: {node:?}"),
                );
            }
        }
    }

    async fn compare_versions(&self, tree: &Tree) {
        if tree.settings.contains("versions") {
            let [first, second] = [tree.site.versions("").await, self.second.versions("").await].map(|versions| {
                Vec::from_iter(
                    versions
                        .into_iter()
                        .map(|(file, version)| (file, version.id(), version.retention)),
                )
            });
            assert_eq!(first, second, "the sites have different versions");
        }
    }

    /// Promotes the target during a round, works at both sites, and fails back.
    async fn fail_over(&mut self, tree: &mut Tree) {
        let (older, mut target) = (tree.image.clone(), must(async || self.ends().await).await.1);
        let received = target.info().state.received.clone();
        tree.work(3).await;
        interrupt(self.update()).await;
        let promote = async || {
            target.refresh().await?;
            mirror::promote(&mut target, &Control::new()).await
        };
        complete(promote).await.expect("the target can be promoted");
        if let Some(takeover) = &mut self.takeover {
            takeover.after_promotion(tree, &self.second).await;
            // The model has no quota at the second site.
            let (taken, own) = (self.second.quota().await.limits, tree.site.quota().await.limits);
            assert_eq!(taken, own, "the promoted site has another quota");
            self.second.set_quota(QuotaLimits::default()).await;
        }
        let taken_over = self.takeover.is_some().then_some(&self.second);
        Box::pin(accesses::during_split(tree, taken_over)).await;
        let common = if target.info().state.received == received {
            older
        } else {
            tree.image.clone()
        };
        tree.work(2).await;
        if tree.is_calm && one_in(10) {
            self.expect_finding(tree, &tree.site, "MIRROR_SPLIT").await;
        }
        let diverged = tree.image.clone();
        let locked = locked_snapshots(&tree.site).await;
        let saved = must(async || self.ends().await?.0.diverged_snapshots().await).await;
        Box::pin(self.work_at_second_site(tree, common.clone())).await;

        // The second site had no quota, so its files may not fit.
        let limits = tree.site.quota().await.limits;
        tree.site.set_quota(QuotaLimits::default()).await;
        interrupt(self.fail_back()).await;
        complete(async || self.fail_back().await)
            .await
            .expect("a failback succeeds");
        tree.site.set_quota(limits).await;
        if let Some(takeover) = &mut self.takeover {
            takeover.after_failback().await;
        }
        tree.verify("fail back").await;
        accesses::verify(tree, &tree.accesses, "fail back", None).await;
        Box::pin(accesses::confirm_policy(tree)).await;
        self.compare_versions(tree).await;
        let snapshots = must(async || self.ends().await?.0.diverged_snapshots().await).await;
        let kept = match snapshots.iter().find(|name| !saved.contains(name)) {
            Some(name) => tree.site.read(&at(&format!("/.snapshot/{name}"))).await,
            None => common,
        };
        kept.check(&diverged, &tree.facts(["read the changes that were never mirrored"]));
        if let Some(name) = locked_snapshots(&tree.site)
            .await
            .iter()
            .find(|name| !locked.contains(name))
        {
            known::report(
                Breach::Waste,
                &tree.facts(["fail back", "a snapshot was locked unasked"]),
                name,
            );
        }
        tracing::info!("tree: a mirror has failed back");
    }

    async fn work_at_second_site(&mut self, tree: &mut Tree, expected: Image) {
        tree.rewind(expected);
        let records = tree.records.len();
        std::mem::swap(&mut tree.site, &mut self.second);
        tree.is_away = true;
        tree.verify("promote the target").await;
        tree.work(4).await;
        tree.is_away = false;
        std::mem::swap(&mut tree.site, &mut self.second);
        // The other features know only the first site's inodes and settings.
        tree.records.truncate(records);
        // A failback may send any file again.
        tree.written += tree.image.bytes();
    }

    /// Keeps trying rounds, as the service does, and checks that the health of `site` reports the finding `problem`.
    async fn expect_finding(&self, tree: &Tree, site: &Site, problem: &'static str) {
        for _ in 0..RETRIES {
            insist(async || self.update().await).await.expect_err(problem);
            tokio::time::sleep(RETRY).await;
            let overview = must(async || site.admin.operator().overview().await).await;
            if overview.findings.iter().any(|finding| finding.code == problem) {
                return;
            }
        }
        known::report(
            Breach::WrongReport,
            &tree.facts(["health", problem]),
            "the finding is missing",
        );
    }
}

/// Abandons `procedure` at a random moment. Sometimes the second site then loses power.
async fn interrupt(procedure: impl Future<Output = Result<(), Error>>) {
    tokio::select! {
        biased;
        // If this is not an outage, the next attempt meets the same error.
        _ = Box::pin(procedure) => return,
        () = pause(1 << fastrand::u8(4..9)) => tracing::info!("tree: a procedure of a mirror was interrupted"),
    }
    if one_in(8) {
        second::cycle_power();
    }
}

/// Repeats `procedure` if a late request of an interrupted one has taken the mirror over, or has changed a role.
async fn complete(mut procedure: impl AsyncFnMut() -> Result<(), Error>) -> Result<(), Error> {
    for _ in 0..3 {
        match insist(&mut procedure).await {
            Err(error) if matches!(error.code(), ErrorCode::HolderEnded | ErrorCode::Conflict) => pause(1000).await,
            result => return result,
        }
    }
    insist(procedure).await
}

/// Returns the locked snapshots, except those of a schedule.
async fn locked_snapshots(site: &Site) -> Vec<String> {
    let all = must(async || site.admin.snapshot_details(Some(&top())).await).await;
    let locked = all.into_iter().filter(|snapshot| snapshot.locked_until_ms.is_some());
    locked
        .map(|snapshot| snapshot.info.name)
        .filter(|name| !name.starts_with("auto-"))
        .collect()
}
