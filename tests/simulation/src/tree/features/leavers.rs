//! People get access and lose it. [`accesses`] checks that it never returns.
//!
//! Access to the tree meets the restores and failbacks of the other features. The tree cannot be renamed or replaced, so that happens to
//! a bucket beside it. The gateway's whole directory is restored in place.

use gabion_client::procedures::restore::{Choice, Options, Source};
use gabion_client::{Client, CopyOptions, CreateOptions, FsPath, TrashRef};

use crate::faults::choose;
use crate::operators::upgrade;
use crate::tree::accesses::{self, Kind};
use crate::tree::feature::Feature;
use crate::tree::model::call::Action;
use crate::tree::restores;
use crate::tree::site::{BUCKET, BUCKETS, elsewhere, must};
use crate::tree::state::Tree;
use crate::workload::{next_number, one_in, path};

const SNAPSHOT: &str = "before";
/// The file of a link in a bucket beside the tree.
const SHARED: &str = "/shared";
const SHAREABLE: u32 = 0o666;
/// A user who, like the people of a console, owns nothing in the tree.
const STRANGER: u32 = u32::MAX;

#[derive(Default)]
pub(super) struct Leavers;

/// A way to bring back a bucket as it was before the access ended.
#[derive(Debug, Clone, Copy)]
enum Return {
    SnapshotInPlace,
    SnapshotElsewhere,
    Copy,
    /// The bucket itself is away when the access ends.
    Rename,
    Trash,
    /// The gateway's whole directory returns to a time at which the access worked.
    Root,
    /// It returns to a time before the access was given.
    EarlierRoot,
}

impl Feature for Leavers {
    const NAME: &'static str = "ended access";

    async fn step(&mut self, tree: &mut Tree) {
        if upgrade::is_pending() {
            return;
        }
        let kind = Kind::random(tree);
        if tree.is_calm && (kind == Kind::LinkContent || one_in(2)) {
            return Box::pin(end_and_return(tree, kind)).await;
        }
        for index in accesses::current(tree) {
            // A bucket has only one policy.
            if one_in(3) || kind == Kind::Policy && tree.accesses[index].kind == kind {
                accesses::end(tree, index, None).await;
                accesses::verify(tree, &tree.accesses[index..=index], "end access", None).await;
            }
        }
        let file = tree.image.any_file("").unwrap_or_default();
        if kind.is_link() && !Box::pin(make_shareable(tree, &file)).await {
            return;
        }
        Box::pin(accesses::give(tree, kind, BUCKET, &file)).await;
        tree.meet(Self::NAME, "");
    }

    async fn check(&mut self, tree: &mut Tree) {
        accesses::verify(tree, &tree.accesses, "the final check", None).await;
    }
}

/// Opens a `file` of the tree to everybody, and returns whether they can now read and write it.
async fn make_shareable(tree: &mut Tree, file: &str) -> bool {
    tree.image.content(file).is_some()
        && tree.call(&Action::SetMode(SHAREABLE).at(file)).await
        && tree.image.can_open(STRANGER, file, 0o6)
}

async fn rename(admin: &Client, from: &FsPath, to: &FsPath) {
    must(async || admin.move_to(from, to).await).await;
}

/// Gives access to a new bucket, ends it, and brings the earlier bucket back.
async fn end_and_return(tree: &mut Tree, kind: Kind) {
    let (admin, name) = (tree.site.admin.clone(), format!("side{}", next_number()));
    let (bucket, copy, away) = (path(&format!("{BUCKETS}/{name}")), elsewhere(), elsewhere());
    must(async || admin.create_dir_all(&path(&format!("{bucket}/directory"))).await).await;
    if kind.is_link() {
        let file = path(&format!("{bucket}{SHARED}"));
        must(async || admin.create_empty(&file, CreateOptions::default()).await).await;
        must(async || admin.set_attributes(&file, Some(SHAREABLE), None).await).await;
    }
    let way = choose(&[
        Return::SnapshotInPlace,
        Return::SnapshotElsewhere,
        Return::Copy,
        Return::Rename,
        Return::Trash,
        Return::Root,
        Return::EarlierRoot,
    ]);
    let root = path(BUCKETS);
    if matches!(way, Return::EarlierRoot) {
        must(async || admin.create_snapshot(&root, SNAPSHOT).await).await;
    }
    let index = Box::pin(accesses::give(tree, kind, &name, SHARED)).await;
    must(async || admin.copy_tree(&bucket, &copy, CopyOptions::default()).await).await;
    match way {
        Return::Root => {
            must(async || admin.create_snapshot(&root, SNAPSHOT).await).await;
        }
        Return::SnapshotInPlace | Return::SnapshotElsewhere => {
            must(async || admin.create_snapshot(&bucket, SNAPSHOT).await).await;
        }
        Return::Copy | Return::EarlierRoot => {}
        Return::Rename => rename(&admin, &bucket, &away).await,
        Return::Trash => {
            must(async || admin.move_all_to_trash(&bucket).await).await;
        }
    }
    if matches!(way, Return::Rename | Return::Trash) {
        rename(&admin, &copy, &bucket).await;
    }
    accesses::end(tree, index, None).await;

    let restore = async |source: Source, to: Option<FsPath>| {
        let is_root = matches!(way, Return::Root | Return::EarlierRoot);
        let options = Options::default().to(to).delete(is_root).permissions(Choice::Old);
        restores::run(&admin, &source, &options)
            .await
            .expect("the bucket can be restored");
    };
    let snapshot = Source::Snapshot {
        path: bucket.clone(),
        name: SNAPSHOT.to_owned(),
    };
    match way {
        Return::Root | Return::EarlierRoot => {
            let (path, name) = (root.clone(), SNAPSHOT.to_owned());
            restore(Source::Snapshot { path, name }, None).await;
            must(async || admin.remove_snapshot(&root, SNAPSHOT).await).await;
        }
        Return::SnapshotInPlace => restore(snapshot, None).await,
        Return::SnapshotElsewhere => {
            restore(snapshot, Some(away.clone())).await;
            rename(&admin, &bucket, &elsewhere()).await;
            rename(&admin, &away, &bucket).await;
        }
        Return::Copy => {
            rename(&admin, &bucket, &elsewhere()).await;
            rename(&admin, &copy, &bucket).await;
        }
        Return::Rename => {
            rename(&admin, &bucket, &elsewhere()).await;
            rename(&admin, &away, &bucket).await;
        }
        Return::Trash => {
            rename(&admin, &bucket, &elsewhere()).await;
            restore(Source::Trash(TrashRef::Path(bucket.clone())), None).await;
        }
    }
    if kind.is_imported() {
        accesses::import(tree).await;
    }
    tracing::info!(?way, "tree: a bucket has returned after an access had ended");
    accesses::verify(tree, &tree.accesses[index..], "bring a bucket back", None).await;
}
