//! Pairs the keys in the source with those in the cluster, and works on many of them at the same time.
//!
//! Both listings are read side by side. Not every store sorts its keys by their bytes, so a key that comes late is looked up by
//! itself, and a key that seems to be gone is asked for again.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use gabion_client::objects::DIRECTORY_MARKER;
use gabion_client::terminal::Failure;
use gabion_client::versions::ListedVersion;
use gabion_client::{AttributeFilter, KeyQuery, Metadata};
use gabion_protocol::limits::LIST_PAGE_MAX;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::context::Import;
use super::key::{self, STORED_ATTRIBUTES};
use super::missed::Difference;
use super::source::listing::VERSIONS_MAX;
use super::trouble::{Outcome, Trouble};
use super::unlisted;
use crate::objects::imported;
use crate::operations::listing;

/// Imports all keys.
pub(super) async fn all_keys(import: &Arc<Import>) -> Outcome {
    let (sender, mut pages) = mpsc::channel(1);
    let reader = Arc::clone(import);
    let reader = AbortOnDropHandle::new(tokio::spawn(async move {
        let mut listing = reader.source.listing();
        while let Some(page) = listing.next().await?
            && sender.send(page).await.is_ok()
        {}
        Ok::<_, Trouble>(())
    }));
    let mut stored = StoredKeys {
        import,
        next: import.directory.map(|_| None),
        page: VecDeque::new(),
    };
    let mut jobs = Jobs {
        import,
        running: JoinSet::new(),
        versions: 0,
        unseen: unlisted::named_keys(import)?,
    };
    let (mut highest, mut above) = (String::new(), Vec::<(String, bool)>::new());
    let (mut difference, mut page_count, mut unnamed) = (Difference::new(), 0, None);
    while let Some(page) = pages.recv().await {
        page_count += 1;
        for (key, history) in page {
            if history
                .as_ref()
                .is_none_or(|history| history.last().is_some_and(|newest| newest.content.is_some()))
            {
                difference.toggle(&key);
            }
            import.report.count(|totals| totals.keys += 1);
            if !jobs.unseen.remove(&key) && unnamed.is_none() {
                unnamed = Some(key.clone());
            }
            let mut copies = None;
            if key > highest {
                copies = Some(Vec::new());
                while let Some((other, versions)) = stored.next_until(Some(&key)).await? {
                    match other == key {
                        true => copies = Some(versions),
                        false => jobs.check_gone(other, &versions).await?,
                    }
                }
                highest.clone_from(&key);
            }
            let Some(history) = history else {
                import
                    .report
                    .omit(&key, &format!("it has more than {VERSIONS_MAX} versions"));
                continue;
            };
            let is_leaving = history.last().is_some_and(|newest| newest.content.is_none())
                && copies.as_ref().is_some_and(|copies| !copies.is_empty());
            above.retain(|(other, _)| key.starts_with(other.as_str()));
            match above.iter().position(|(other, _)| key[other.len()..].starts_with('/')) {
                // A key that has been deleted since an earlier run makes room for that file.
                Some(at) if above[at].1 && !is_leaving => {
                    let why = format!("the key {:?} is a file, so it cannot also be a directory", above[at].0);
                    import.report.omit(&key, &why);
                    continue;
                }
                Some(at) if above[at].1 => {}
                // That key must get its delete marker first.
                Some(at) => {
                    jobs.wait_until(|jobs| jobs.running.is_empty()).await?;
                    above.remove(at);
                }
                None => {}
            }
            if !key.ends_with('/') {
                above.push((
                    key.clone(),
                    history.last().is_some_and(|newest| newest.content.is_some()),
                ));
            }
            let versions = history.len() + copies.as_ref().map_or(0, Vec::len);
            jobs.start(versions, key::import(Arc::clone(import), key, history, copies))
                .await?;
        }
    }
    reader.await.map_err(|error| Trouble::Fatal(Failure::defect(error)))??;
    while let Some((key, versions)) = stored.next_until(None).await? {
        jobs.check_gone(key, &versions).await?;
    }
    jobs.wait_until(|jobs| jobs.running.is_empty()).await?;
    if page_count > 1 {
        missed_keys(&mut jobs, difference).await?;
    }
    while let Some(key) = jobs.unseen.pop_first() {
        jobs.start(1, unlisted::import(Arc::clone(import), key)).await?;
    }
    jobs.wait_until(|jobs| jobs.running.is_empty()).await?;
    let blocked = import.blocked.lock().take().unwrap_or_default();
    for key in blocked {
        jobs.start(1, key::import_again(Arc::clone(import), key)).await?;
    }
    jobs.wait_until(|jobs| jobs.running.is_empty()).await?;
    unlisted::report_doubt(import, page_count, unnamed.as_deref());
    Ok(())
}

/// Imports the current objects that the listing of versions has skipped. `difference` has those that it has returned.
async fn missed_keys(jobs: &mut Jobs<'_>, mut difference: Difference) -> Outcome {
    let import = jobs.import;
    let (Some(mut first), Some(mut second)) = (import.source.second_listing(), import.source.second_listing()) else {
        return Ok(());
    };
    while let Some(page) = first.next().await? {
        page.iter().for_each(|(key, _)| difference.toggle(key));
    }
    if difference.is_empty() {
        return Ok(());
    }
    while let Some(page) = second.next().await? {
        for (key, _) in page.into_iter().filter(|(key, _)| difference.may_contain(key)) {
            match import.source.history(&key).await?.filter(|history| !history.is_empty()) {
                Some(history) => {
                    import.report.count(|totals| totals.keys += 1);
                    jobs.start(history.len(), key::import(Arc::clone(import), key, history, None))
                        .await?;
                }
                None => import.report.omit(&key, "the source does not list its versions"),
            }
        }
    }
    jobs.wait_until(|jobs| jobs.running.is_empty()).await
}

/// The keys that are being imported.
struct Jobs<'a> {
    import: &'a Arc<Import>,
    /// Each returns its share of [`Self::versions`].
    running: JoinSet<Result<usize, Failure>>,
    /// The number of versions that they hold in memory.
    versions: usize,
    /// The keys that the user has named, and that no listing has shown so far.
    unseen: BTreeSet<String>,
}

impl Jobs<'_> {
    async fn start(
        &mut self,
        versions: usize,
        job: impl Future<Output = Result<(), Failure>> + Send + 'static,
    ) -> Outcome {
        let has_room = |jobs: &Self| {
            jobs.running.len() < jobs.import.options.jobs.into() && jobs.versions + versions <= VERSIONS_MAX
        };
        self.wait_until(|jobs| jobs.running.is_empty() || has_room(jobs))
            .await?;
        self.versions += versions;
        let job = Box::pin(job);
        self.running.spawn(async move { job.await.map(|()| versions) });
        Ok(())
    }

    /// Handles a key that only the cluster has listed so far.
    async fn check_gone(&mut self, key: String, versions: &[Metadata]) -> Outcome {
        match versions.iter().any(|found| imported::original(found).is_some()) {
            true => {
                self.unseen.remove(&key);
                self.start(versions.len(), key::import_if_gone(Arc::clone(self.import), key))
                    .await
            }
            false => Ok(()),
        }
    }

    async fn wait_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Outcome {
        while !is_done(self)
            && let Some(ended) = self.running.join_next().await
        {
            self.versions -= ended.map_err(Failure::defect).flatten().map_err(Trouble::Fatal)?;
        }
        Ok(())
    }
}

/// The listing of the bucket in the cluster.
struct StoredKeys<'a> {
    import: &'a Import,
    /// The position of the next page; `None` after the last one.
    next: Option<Option<String>>,
    page: VecDeque<ListedVersion>,
}

impl StoredKeys<'_> {
    /// Returns the next key with its versions from the oldest to the newest, unless it comes after `last`.
    async fn next_until(&mut self, last: Option<&str>) -> Outcome<Option<(String, Vec<Metadata>)>> {
        let Some(key) = self
            .peek()
            .await?
            .filter(|key| last.is_none_or(|last| *key <= last))
            .map(str::to_owned)
        else {
            return Ok(None);
        };
        let mut versions = Vec::new();
        while self.peek().await? == Some(&key) {
            versions.extend(self.page.pop_front().and_then(|listed| listed.metadata));
        }
        versions.reverse();
        Ok(Some((key, versions)))
    }

    async fn peek(&mut self) -> Outcome<Option<&str>> {
        while self.page.is_empty()
            && let Some(after) = self.next.take()
        {
            let query = KeyQuery {
                prefix: String::new(),
                after,
                is_recursive: true,
                marker_attribute: Some(DIRECTORY_MARKER.to_owned()),
                attributes: AttributeFilter::Named(STORED_ATTRIBUTES.map(str::to_owned).into()),
                limit: LIST_PAGE_MAX as u32,
            };
            let page = listing::fetch(&self.import.bucket, query, self.import.bucket.is_versioned).await?;
            (self.page, self.next) = (page.versions.into(), page.next.map(Some));
        }
        Ok(self.page.front().map(|listed| listed.key.as_str()))
    }
}
