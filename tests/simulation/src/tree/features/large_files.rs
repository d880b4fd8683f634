//! A large file gets small overwrites, as a database does. They must not make the cluster write the whole file again.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_client::ChunkId;

use super::erasure::DECODED;
use crate::data::content::{self, MIB};
use crate::known::{self, Breach};
use crate::tree::doors::Door;
use crate::tree::feature::Feature;
use crate::tree::model::call::{Action, file_path};
use crate::tree::site::{at, must};
use crate::tree::state::Tree;
use crate::workload::one_in;

/// Background work begins after a file has rested for less than this.
const REST: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct LargeFiles;

/// Finds or uploads a file that is large enough for erasure coding.
pub(super) async fn large_file(tree: &mut Tree) -> Option<String> {
    if let Some((path, _)) = tree.image.files("").find(|(_, node)| node.length() > MIB) {
        return Some(path.clone());
    }
    // Large files take most of a seed's time.
    let upload = Action::Upload(content::random(2 * MIB)).at(&file_path(&tree.image, ""));
    (tree.written < 4 * MIB as u64 && tree.call_through(Door::Library, &upload).await).then_some(upload.path)
}

impl Feature for LargeFiles {
    const NAME: &'static str = "large files";

    async fn step(&mut self, tree: &mut Tree) {
        let Some(file) = large_file(tree).await else { return };
        tree.meet(Self::NAME, &file);
        let (old, call) = (
            chunks(tree, &file).await,
            Action::scatter(tree.image.0[&file].length()).at(&file),
        );
        if !(tree.call(&call).await && tree.is_calm && one_in(3)) {
            return;
        }
        tokio::time::sleep(REST).await;
        let new = chunks(tree, &file)
            .await
            .into_iter()
            .filter(|(chunk, _)| !old.contains_key(chunk));
        let (written, length) = (
            new.map(|(_, bytes)| bytes).sum::<u64>(),
            tree.image.0[&file].length() as u64,
        );
        // Replicas return if the operator has had the file decoded, and they may do so only now.
        let is_decoded = tree.settings.contains(DECODED) && old.values().sum::<u64>() < length;
        if written > length / 4 && !is_decoded {
            known::report(
                Breach::Waste,
                &tree.facts(["overwrite"]),
                format!("{call} has caused {written} bytes of new chunks"),
            );
        }
    }
}

/// Returns the chunks of a file, with their lengths.
async fn chunks(tree: &Tree, file: &str) -> BTreeMap<ChunkId, u64> {
    let (_, stored) = must(async || tree.site.admin.locate_stored(&at(file)).await).await;
    // Shards are written because the operator has asked for them.
    let replicated = stored.into_iter().filter(|stored| !stored.is_encoded);
    replicated
        .map(|stored| (stored.extent.chunk, stored.extent.chunk_length))
        .collect()
}
