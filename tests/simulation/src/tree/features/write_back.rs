//! A program makes many calls in one directory, which nobody else looks at meanwhile, so that its mount can queue them.
//!
//! The program sees its own changes, and the next client sees all of them. Only a mount that ends or is evicted may lose some.

use crate::cluster;
use crate::tree::doors::Door;
use crate::tree::feature::Feature;
use crate::tree::model::call::Call;
use crate::tree::site::must;
use crate::tree::state::{Record, Tree};
use crate::workload::one_in;

const MOUNT: usize = 1;
const DOOR: Door = Door::Mount(MOUNT);

#[derive(Default)]
pub(super) struct WriteBack;

impl Feature for WriteBack {
    const NAME: &'static str = "write-back";

    async fn step(&mut self, tree: &mut Tree) {
        let mount = tree.doors.mounts[MOUNT].mount.clone();
        // A mount avoids a directory after repeated recalls, for longer than most seeds last.
        if tree.is_calm && one_in(2) {
            cluster::stop(mount.host).await;
            cluster::start(mount.host);
        }
        mount.ready().await;
        let directory = tree.image.any_directory("").expect("the top directory exists");
        let (incarnation, mut queued) = (mount.incarnation(), Vec::new());
        let mut changed = Vec::new();
        for left in (0..fastrand::u8(8..16)).rev() {
            let mut calls = std::iter::repeat_with(|| Call::random(&tree.image, &directory));
            let call = calls
                .find(|call| DOOR.offers(call, &tree.image))
                .expect("the calls never end");
            let mut attempt = tree.begin(DOOR, &call);
            let facts = attempt.facts.clone();
            let result = tree.send(&mut attempt).await;
            if left == 0 || result != Ok(true) || attempt.facts != facts || mount.incarnation() != incarnation {
                let holders = must(async || tree.site.admin.operator().holders(None).await).await;
                (attempt.incarnation, attempt.queued) = (incarnation, queued);
                tree.conclude(attempt, result).await;
                if holders.iter().any(|holder| holder.delegations > 0) {
                    changed.retain(|path: &String| !tree.image.is_directory(path));
                    changed.iter().for_each(|file| tree.meet(Self::NAME, file));
                }
                return;
            }
            if facts.contains("any change") {
                changed.extend(call.paths().into_iter().map(str::to_owned));
            }
            let mut states = call.states(&tree.image, attempt.user);
            let after = states.pop().expect("a call has a result");
            let before = std::mem::replace(&mut tree.image, after.clone());
            queued.push(before.clone());
            queued.extend(states);
            tree.records.push(Record {
                call,
                door: DOOR,
                facts,
                has_succeeded: true,
                before,
                after,
            });
        }
    }
}
