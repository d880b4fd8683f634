//! Applies the other site's quotas, schedules and bucket settings, and takes the quotas and schedules back when the end becomes a target
//! again. Nothing here can prevent a promotion: what does not fit is left out, and the readiness check has named it before.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::mirrors::{Gap, Item, ItemKind, MirrorState, Readiness, S3Place};
use gabion_protocol::path::FsPath;

use super::{buckets, table};
use crate::access::guest_grants;
use crate::features::schedules;
use crate::history::lookup;
use crate::namespace::{names, quotas};
use crate::store::key::{QuotaKey, Replaced, Takeover, TakeoverKey};
use crate::store::rows::RowsError;
use crate::store::tx::{Tx, if_allowed};

/// The tree that gets the settings.
#[derive(Clone, Copy)]
pub(super) enum Destination<'a> {
    /// The mirror's directory.
    Target,
    /// The copy of a rehearsal, at this path. It gets no schedules, because it will be deleted.
    Copy(&'a FsPath),
}

/// Applies the settings that fit the last complete round. Returns their numbers, and what was left out.
pub(super) fn run(
    tx: &mut Tx<'_>,
    (row, takeover): (&TakeoverKey, &Takeover),
    state: &MirrorState,
    destination: Destination<'_>,
    wall_ms: i64,
) -> Result<Readiness, RowsError> {
    let mut done = Readiness::default();
    let received = table::received(state);
    let (top, is_target) = match destination {
        Destination::Target => (lookup::parsed_path_of(tx.rows(), row.root)?, true),
        Destination::Copy(path) => (Some(path.clone()), false),
    };
    let Some(top) = top.filter(|_| takeover.has_settings(received)) else {
        return Ok(done);
    };
    let mut free = schedules::free_shares(tx.rows())?;
    for kind in [
        ItemKind::QuotaRemoval,
        ItemKind::Quota,
        ItemKind::Schedule,
        ItemKind::Bucket,
    ] {
        for (place, mut taken) in table::items(tx.rows(), row, kind)? {
            let Some(
                item @ (Item::Quota(path, _)
                | Item::UnchangedQuota(path, _)
                | Item::QuotaRemoval(path)
                | Item::Schedule(path, _)
                | Item::Bucket { path, .. }),
            ) = taken.as_of(received)
            else {
                continue;
            };
            let Some((path, ino)) = find(tx, &top, path)? else {
                continue;
            };
            let (is_root, mut replaced) = (ino == row.root, None);
            match item {
                Item::QuotaRemoval(_) => quotas::replace(tx, ino, None)?,
                Item::UnchangedQuota(_, limits) => {
                    let own = tx.get(&QuotaKey(ino))?;
                    quotas::replace(tx, ino, own.or(Some(*limits)))?;
                    done.quotas += 1;
                }
                Item::Quota(_, limits) => match tx.get(&QuotaKey(ino))? {
                    // This one limits the rounds too, so it is this site's own decision.
                    Some(own) if is_root && own != *limits => {
                        let text = format!("{path} keeps its own quota, which differs from the other site's");
                        done.gaps.push(Gap::note("QUOTA_KEPT", text));
                    }
                    own => {
                        quotas::replace(tx, ino, Some(*limits))?;
                        (replaced, done.quotas) = (Some(Replaced::Quota(own, *limits)), done.quotas + 1);
                    }
                },
                // A site that merely gets its own directory back keeps its schedules.
                Item::Schedule(..)
                    if !is_target || !takeover.accepts_keys && (is_root || schedules::exists(tx, ino)?) => {}
                Item::Schedule(_, rules) => match schedules::add(tx, ino, rules, &mut free, wall_ms)? {
                    Some(added) => (replaced, done.schedules) = (Some(Replaced::Rules(added)), done.schedules + 1),
                    None => {
                        let text = format!("the schedule of {path} does not fit; shorten this cluster's own schedules");
                        done.gaps.push(Gap::problem("SCHEDULE_TOO_LARGE", text));
                    }
                },
                Item::Bucket { .. } if takeover.diverged.contains(&ino) => {
                    let text = format!(
                        "the access to the bucket {path} was changed here after the last round, so it stays restricted \
                         until you put or delete its policy"
                    );
                    done.gaps.push(Gap::note("BUCKET_DIVERGED", text));
                }
                Item::Bucket {
                    path: own,
                    records,
                    stamps,
                } => {
                    if !is_target && let Some((_, original)) = find(tx, &takeover.path, own)? {
                        buckets::share_identity(tx, original, ino)?;
                    }
                    buckets::install(tx, ino, records, stamps)?;
                    done.buckets += 1;
                    if takeover.s3 == Some(S3Place::Parent) && path.name() != Some(&place.name) {
                        let text = format!(
                            "{path} has another name than the bucket {}, so its policy will not apply",
                            place.name
                        );
                        done.gaps.push(Gap::problem("BUCKET_RENAMED", text));
                    }
                }
                _ => {}
            }
            if let Some(replaced) = replaced.filter(|_| is_target) {
                taken.replaced = Some((ino, replaced));
                tx.put(&place, &taken);
            }
        }
    }
    Ok(done)
}

fn find(tx: &Tx<'_>, top: &FsPath, path: &FsPath) -> Result<Option<(FsPath, Ino)>, RowsError> {
    let Some(path) = guest_grants::below(top, path) else {
        return Ok(None);
    };
    Ok(if_allowed(names::find_directory(tx.rows(), &path))?.map(|ino| (path, ino)))
}

/// Takes back the quotas and schedules that a promotion has installed, unless they have been changed since.
pub(super) fn undo(tx: &mut Tx<'_>, row: &TakeoverKey) -> Result<(), RowsError> {
    for kind in [ItemKind::Quota, ItemKind::Schedule] {
        for (place, mut taken) in table::items(tx.rows(), row, kind)? {
            match taken.replaced.take() {
                None => continue,
                Some((ino, Replaced::Quota(own, installed))) => {
                    if tx.get(&QuotaKey(ino))? == Some(installed) {
                        quotas::replace(tx, ino, own)?;
                    }
                }
                Some((ino, Replaced::Rules(added))) => schedules::subtract(tx, ino, &added)?,
            }
            tx.put(&place, &taken);
        }
    }
    Ok(())
}
