//! Copies one version, or brings the tags, the ACL and the lock of its copy up to date.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use gabion_client::objects::{DIRECTORY_MARKER, TAGS};
use gabion_client::terminal::Failure;
use gabion_client::versions::VersionChange;
use gabion_client::{
    AttributeChange, AttributeFilter, ChangeOptions, CreateOptions, DirOptions, Metadata, Precondition,
};
use hyper::HeaderMap;
use tokio_util::task::AbortOnDropHandle;

use super::baseline::{self, Baseline, Field};
use super::context::Import;
use super::digests::{Digester, Expected, Verdict};
use super::plan::{Listed, NULL, can_keep};
use super::report::Finding;
use super::source::objects::Original;
use super::trouble::{Outcome, Trouble};
use crate::access::acl::{self, Acl, Place};
use crate::http::headers::header;
use crate::objects::checksums::{Checksum, Digests};
use crate::objects::imported::{self, NamedId};
use crate::objects::locks::Lock;
use crate::objects::{attributes, versions};
use crate::store::{self, Object};

/// A longer object is fetched in pieces of this length, so that a broken connection costs little.
const PIECE_BYTES: u64 = 4 << 20;
/// The number of pieces of one object that are fetched at the same time.
const PIECES_AT_ONCE: usize = 6;

/// What can change about a version after it has been written.
struct Changeable {
    tags: Option<AttributeChange>,
    lock: Lock,
    acl: Acl,
}

impl Changeable {
    fn baseline(&self) -> Baseline {
        let tags = attributes::tags_among(self.tags.as_slice()).unwrap_or_default().1;
        Baseline::new(&tags, self.acl, self.lock)
    }
}

fn original(object: &Object, listed: &Listed) -> Option<Original> {
    let (etag, length) = listed.content.clone()?;
    Some(Original {
        key: object.key.clone(),
        id: listed.id.clone(),
        etag,
        length,
    })
}

/// Returns the attribute that ties a copy to its key. A version needs none, because it gets another time under another name.
fn place(import: &Import, object: &Object) -> Option<AttributeChange> {
    let place = || attributes::set(baseline::PLACE, baseline::place(&import.options.source, &object.key));
    (!object.has_versions()).then(place)
}

/// Reads what can change about `original`, which has these `headers`. Only the current version can be public.
async fn changeable(
    import: &Import,
    original: &Original,
    headers: &HeaderMap,
    is_current: bool,
) -> Outcome<Changeable> {
    let (tags, acl) = tokio::join!(import.source.tags(original, headers), import.source.acl(original));
    let tell = |finding, text: &str| import.report.add(finding, &original.key, text);
    let acl = match acl {
        Ok(Acl::PublicRead) if is_current && import.options.allow_public => {
            tell(Finding::Public, "its ACL lets everyone read it");
            Acl::PublicRead
        }
        Ok(Acl::PublicRead) if is_current => {
            tell(
                Finding::Omitted,
                "its ACL lets everyone read it; it stays private without --allow-public",
            );
            Acl::Private
        }
        Ok(Acl::PublicRead) => {
            import
                .report
                .remark("they have a public ACL, but old versions are private in Gabion");
            Acl::Private
        }
        Err(Trouble::Refused(why)) => {
            tell(Finding::Omitted, &format!("its ACL: {why}"));
            Acl::Private
        }
        private => private?,
    };
    let tags = tags?;
    let tags = (!tags.is_empty()).then(|| attributes::for_tags(&tags)).transpose()?;
    Ok(Changeable {
        tags,
        lock: Lock::of_response(headers)?,
        acl,
    })
}

async fn expected(import: &Import, original: &Original, headers: &HeaderMap) -> Outcome<Expected> {
    let parts = import.source.parts(original).await?;
    let mut checksum = Checksum::from_headers(headers).unwrap_or_else(|error| {
        import.report.omit(&original.key, error.message().unwrap_or_default());
        None
    });
    if let (Some(sum), Some((_, count))) = (&mut checksum, original.etag.split_once('-'))
        && header(headers, "x-amz-checksum-type") == Some("COMPOSITE")
        && !sum.value.contains('-')
    {
        sum.value = format!("{}-{count}", sum.value);
    }
    Ok(Expected {
        digests: Digests {
            etag: original.etag.clone(),
            checksum,
        },
        may_be_md5: header(headers, "x-amz-server-side-encryption").is_none_or(|kind| kind == "AES256"),
        parts,
    })
}

fn storage_class(headers: &HeaderMap) -> &str {
    header(headers, "x-amz-storage-class").unwrap_or("STANDARD")
}

fn require_online(headers: &HeaderMap) -> Outcome {
    let is_restored = header(headers, "x-amz-restore").is_some_and(|state| state.contains("\"false\""));
    let is_archived =
        matches!(storage_class(headers), "GLACIER" | "DEEP_ARCHIVE") || headers.contains_key("x-amz-archive-status");
    match is_archived && !is_restored {
        true => Err(Trouble::Refused(
            "it is archived; restore it in the source first".to_owned(),
        )),
        false => Ok(()),
    }
}

/// Fails if the source would not send the bytes of `listed`.
pub(super) async fn require_readable(import: &Import, object: &Object, listed: &Listed) -> Outcome {
    match original(object, listed) {
        Some(original) => require_online(&import.source.read(&original, false).await?.headers),
        None => Ok(()),
    }
}

/// Reports what the copy of a version with these `headers` will lack.
fn report_losses(import: &Import, object: &Object, original: &Original, headers: &HeaderMap) -> Outcome {
    require_online(headers)?;
    if storage_class(headers) != "STANDARD" {
        import
            .report
            .remark("they lose their storage class; in Gabion, directories have storage policies");
    }
    if headers.contains_key("x-amz-server-side-encryption") {
        import
            .report
            .remark("the source encrypts them; in Gabion, that is up to the disks");
    }
    if headers.contains_key("x-amz-missing-meta") {
        import
            .report
            .omit(&object.key, "the source cannot send some of its metadata");
    }
    for (name, _) in headers
        .iter()
        .filter(|(_, value)| str::from_utf8(value.as_bytes()).is_err())
    {
        import
            .report
            .omit(&object.key, &format!("its header {name} is not valid UTF-8"));
    }
    if !can_keep(&original.etag) && !object.is_directory() {
        import.report.omit(
            &object.key,
            &format!("its ETag {:?} is not hexadecimal, and is replaced", original.etag),
        );
    }
    Ok(())
}

/// Makes a copy of `listed` the newest version of `object`, and returns it. A dry run only checks that it could.
/// If the key `has_null` version already, the copy of another one gets an id.
pub(super) async fn copy(
    import: &Arc<Import>,
    object: &Object,
    listed: &Listed,
    precondition: Precondition,
    is_newest: bool,
    has_null: bool,
) -> Outcome<Option<Metadata>> {
    let (options, created_ms) = (&import.options, listed.created_ms);
    let mut change = store::change(Some(precondition), vec![imported::attribute(created_ms, &listed.id)]);
    change.attributes.modified_ms = Some(created_ms);
    change.attributes.changes.extend(place(import, object));
    if object.has_versions() {
        change.attributes.changes.push(AttributeChange::Imported {
            created_ms,
            is_null: listed.id == NULL && !has_null,
        });
        if listed.id != NULL && NamedId::imported(&listed.id).is_none() {
            import.report.remark("they get new ids, because the source's are too short or too long; each has its former id in the attribute s3.metadata-source");
        }
    }
    let Some(original) = original(object, listed) else {
        let marker = match options.apply {
            true => Some(
                object
                    .bucket
                    .names()
                    .add_delete_marker(&object.path, false, change)
                    .await?,
            ),
            false => None,
        };
        import.report.count(|totals| totals.markers += 1);
        return Ok(marker);
    };
    let mut made = None;
    if options.apply || !options.quick {
        let held = if options.apply {
            original.length.min(PIECE_BYTES * (PIECES_AT_ONCE as u64 + 2))
        } else {
            0
        };
        let _memory = import.memory.acquire_many(held as u32).await;
        let is_short = options.apply && original.length <= PIECE_BYTES;
        let answer = import.source.read(&original, is_short).await?;
        report_losses(import, object, &original, &answer.headers)?;
        let (headers, changes) = (&answer.headers, &mut change.attributes.changes);
        changes.extend(attributes::for_metadata(headers)?);
        let (mut changeable, expected) = tokio::try_join!(
            changeable(import, &original, headers, is_newest),
            expected(import, &original, headers)
        )?;
        let now_ms = import.bucket.client.clocks().earlier_ms();
        // A folder is no version, so it can get only a retention that still lasts.
        changeable
            .lock
            .retention
            .take_if(|retention| object.is_directory() && retention.until_ms <= now_ms);
        let baseline = changeable.baseline();
        changes.extend((baseline != Baseline::default()).then(|| baseline.attribute()));
        let Changeable { tags, lock, acl } = changeable;
        changes.extend(tags.into_iter().chain(lock.changes()));
        changes.extend(
            publication(import, object, acl)
                .filter(|_| acl == Acl::PublicRead)
                .into_iter()
                .flatten(),
        );
        if options.apply {
            made = Some(match object.is_directory() {
                true => store_folder(object, change).await?,
                false => {
                    store_file(
                        import,
                        object,
                        (&original, &expected),
                        is_short.then_some(answer.body),
                        change,
                    )
                    .await?
                }
            });
        }
    }
    import.report.count(|totals| {
        (totals.copied, totals.bytes) = (
            totals.copied + 1,
            totals.bytes + if options.apply { 0 } else { original.length },
        )
    });
    Ok(made)
}

/// Returns the changes that give `object` this `acl`, if its bucket exists.
fn publication(import: &Import, object: &Object, acl: Acl) -> Option<Vec<AttributeChange>> {
    Some(match acl {
        Acl::Private => acl::withdrawal(),
        Acl::PublicRead => Place::new(import.directory?, &object.key).publish(0),
    })
}

async fn store_folder(object: &Object, mut change: ChangeOptions) -> Outcome<Metadata> {
    let changes = &mut change.attributes.changes;
    changes.push(attributes::set(DIRECTORY_MARKER, ""));
    if let Some(old) = object.bucket.inspect(&object.path).await? {
        *changes = attributes::replacing(&old, std::mem::take(changes));
    }
    // The keys below it may have created the directory.
    change.precondition = None;
    Ok(object
        .bucket
        .names()
        .create_dir(&object.path, DirOptions::default().parents(true), change)
        .await?)
}

/// Stores the bytes of `original`, which are `fetched` already if they are few.
///
/// Bytes that do not match the source's digests are fetched again. If the same ones come, they are what the source holds.
async fn store_file(
    import: &Arc<Import>,
    object: &Object,
    (original, expected): (&Original, &Expected),
    mut fetched: Option<Bytes>,
    mut change: ChangeOptions,
) -> Outcome<Metadata> {
    let options = CreateOptions::default()
        .replace(true)
        .parents(true)
        .length_hint(original.length);
    let (client, mut previous) = (&object.bucket.without_symlinks, None);
    for _ in 0..3 {
        let mut pieces = match fetched.take() {
            Some(bytes) => stream::iter([Ok(bytes)]).boxed(),
            None => pieces(import, original),
        };
        let mut digester = Digester::new(expected, &import.threads)?;
        let mut file = Box::pin(client.create(&object.path, options.clone())).await?;
        while let Some(bytes) = pieces.try_next().await? {
            let (digested, written) = tokio::join!(digester.add(bytes.clone()), Box::pin(file.write(&bytes)));
            digested?;
            written?;
            import.report.count(|totals| totals.bytes += bytes.len() as u64);
        }
        let digested = digester.finish().await?;
        match digested.verdict {
            Verdict::Matches => {}
            Verdict::Unknown => import
                .report
                .remark("only their length could be verified, because the source has no usable ETag or checksum"),
            Verdict::Differs if previous.as_ref() == Some(&digested.computed) => {
                import.report.omit(
                    &object.key,
                    "it was copied, but the source's bytes do not match its own ETag or checksum",
                );
            }
            Verdict::Differs => {
                import.report.count(|totals| totals.bytes -= original.length);
                previous = Some(digested.computed);
                continue;
            }
        }
        let mut digests = expected.digests.clone();
        if !can_keep(&digests.etag) {
            digests.etag = digested.computed.etag;
        }
        let changes = &mut change.attributes.changes;
        changes.extend(
            attributes::for_digests(&digests, original.length, digested.crc)
                .into_iter()
                .chain(digested.part_attributes),
        );
        return Ok(Box::pin(file.finish_with(change)).await?);
    }
    Err(Trouble::Refused(
        "the source sends different bytes each time".to_owned(),
    ))
}

/// Returns the bytes of `original`. The next pieces are fetched while the caller works on one.
fn pieces(import: &Arc<Import>, original: &Original) -> BoxStream<'static, Outcome<Bytes>> {
    let (import, original) = (Arc::clone(import), Arc::new(original.clone()));
    let fetches = stream::iter((0..original.length).step_by(PIECE_BYTES as usize)).map(move |start| {
        let (import, original) = (Arc::clone(&import), Arc::clone(&original));
        let range = start..original.length.min(start + PIECE_BYTES);
        AbortOnDropHandle::new(tokio::spawn(
            async move { import.source.read_range(&original, range).await },
        ))
    });
    let fetched = fetches.buffered(PIECES_AT_ONCE);
    fetched
        .map(|piece| piece.unwrap_or_else(|error| Err(Trouble::Fatal(Failure::defect(error)))))
        .boxed()
}

/// Returns the changes that give `copy` what is `wanted` for the version `id`, and its baseline if that changes too.
fn follow(
    import: &Import,
    object: &Object,
    id: &str,
    wanted: &Changeable,
    copy: &Metadata,
) -> (Vec<AttributeChange>, Option<Baseline>) {
    let (theirs, ours, recorded) = (wanted.baseline(), Baseline::present(copy), Baseline::recorded(copy));
    let (mut changes, mut baseline) = (Vec::new(), recorded.clone());
    let now_ms = import.bucket.client.clocks().earlier_ms();
    let [retention, stored] =
        [wanted.lock, Lock::of(copy)].map(|lock| lock.retention.filter(|retention| retention.until_ms > now_ms));
    for field in Field::ALL {
        let (name, is_old) = (field.name(), versions::info(copy).is_old);
        if theirs.agrees(&ours, field) {
            baseline.adopt(&theirs, field);
            continue;
        }
        // Neither the ACL of an old version nor a retention that has ended has any effect.
        if field == Field::Acl && is_old || field == Field::Retention && retention == stored {
            continue;
        }
        if !ours.agrees(&recorded, field) {
            let text = format!("the version {id} keeps the {name} that it was given in Gabion");
            import.report.omit(&object.key, &text);
            continue;
        }
        let weakens = match field {
            Field::Retention => stored.is_some_and(|stored| retention.is_none_or(|new| new.until_ms < stored.until_ms)),
            Field::LegalHold => !wanted.lock.has_legal_hold,
            Field::Tags | Field::Acl => false,
        };
        if weakens {
            let consequence = match import.options.delete {
                true => "so it is lifted or shortened here",
                false => "and --delete would lift or shorten it here",
            };
            let text = format!("the source does not have the {name} of the version {id}, {consequence}");
            import.report.add(Finding::Gone, &object.key, &text);
            if !import.options.delete {
                continue;
            }
        }
        baseline.adopt(&theirs, field);
        match (field, &wanted.tags) {
            (Field::Tags, Some(tags)) => changes.push(tags.clone()),
            (Field::Tags, None) => changes.extend(attributes::unset(TAGS)),
            (Field::Acl, _) => changes.extend(publication(import, object, wanted.acl).into_iter().flatten()),
            (Field::Retention, _) => changes.push(
                VersionChange::Retention {
                    retention,
                    bypass_governance: true,
                }
                .into(),
            ),
            (Field::LegalHold, _) => changes.push(VersionChange::LegalHold(wanted.lock.has_legal_hold).into()),
        }
    }
    (changes, (baseline != recorded).then_some(baseline))
}

/// Gives `copy` the tags, the ACL and the lock that `listed` has now, unless they were changed in the cluster. Reads it back if the
/// user has asked for that.
pub(super) async fn refresh(import: &Import, object: &Object, listed: &Listed, copy: &Metadata) -> Outcome {
    let Some(original) = original(object, listed).filter(|_| !import.options.quick) else {
        import.report.count(|totals| totals.unchanged += 1);
        return Ok(());
    };
    let (headers, version) = (
        import.source.read(&original, false).await?.headers,
        versions::info(copy),
    );
    let wanted = changeable(import, &original, &headers, !version.is_old).await?;
    let (mut changes, baseline) = follow(import, object, &listed.id, &wanted, copy);
    let (names, is_changed) = (object.bucket.names(), !changes.is_empty());
    changes.extend(baseline.map(|baseline| baseline.attribute()));
    changes.extend(place(import, object).filter(|_| copy.attribute(baseline::PLACE).is_none()));
    if !changes.is_empty() && import.options.apply {
        let change = store::change(Some(Precondition::Inode(copy.entry.ino)), changes);
        match object.is_directory() {
            true => names.update(&object.path, change).await?,
            false => names.update_version(&object.path, version.id(), change).await?,
        };
    }
    import.report.count(|totals| {
        *(if is_changed {
            &mut totals.updated
        } else {
            &mut totals.unchanged
        }) += 1
    });
    if import.options.verify && !object.is_directory() {
        let expected = expected(import, &original, &headers).await?;
        let _memory = import
            .memory
            .acquire_many(original.length.min(4 * PIECE_BYTES) as u32)
            .await;
        let (reader, _) = Box::pin(names.open_version(&object.path, version.id(), AttributeFilter::None)).await?;
        let (mut bytes, mut digester) = (
            reader.stream().into_bytes_stream(),
            Digester::new(&expected, &import.threads)?,
        );
        while let Some(bytes) = bytes.try_next().await? {
            digester.add(bytes).await?;
        }
        let verdict = digester.finish().await?.verdict;
        if verdict == Verdict::Differs {
            import.report.omit(
                &object.key,
                &format!(
                    "the stored version {} does not match the source's ETag or checksum",
                    listed.id
                ),
            );
        }
        import.report.remark(if verdict == Verdict::Matches {
            "they were read back, and match the source"
        } else {
            "they were read back, but the source has no matching ETag or checksum to confirm them"
        });
    }
    Ok(())
}
