//! Repair: a leader orders a new replica of a sealed chunk, and this server pulls it from another one.
//!
//! * [`orders`] has the orders that wait or are in progress, and the results to report; it has no side effects;
//! * [`pull`] creates one replica from another one;
//! * [`blocks`] does so from several damaged replicas, and repairs a damaged replica in place;
//! * [`build`] creates one from parts of other chunks, for a compaction;
//! * [`encode`] creates a shard of a new stripe, and [`check`] proves such a stripe;
//! * [`rebuild`] creates a shard or a whole replica by decoding a stripe;
//! * [`parity`] computes a parity shard for both of them;
//! * [`source`] reads a chunk from the servers that have it;
//! * [`context`] writes what was read, and has the result to report;
//! * [`small_replicas`] lets small ones share throttle permits and syncs;
//! * [`RepairOrders`] is shared by heartbeats and worker, and [`run`] is the worker.
//!
//! Invariants: a replica is reported only when it is as durable as a sealed chunk and has the masters' length and CRC; reports
//! are repeated until a leader has answered a heartbeat that carried them; an order that is repeated creates one replica;
//! replicas of limited weight are in progress, a large one with a few packets in memory, and clients'
//! requests come first ([`crate::throttle`]). A crash leaves an open record, which counts for nothing, and the order is repeated.

mod blocks;
mod build;
mod check;
mod context;
mod encode;
mod orders;
mod parity;
mod pull;
mod rebuild;
mod small_replicas;
mod source;

use std::sync::Arc;

use futures_util::future::join_all;
use tokio::task::JoinSet;

pub(crate) use context::RepairContext;
use orders::Latest;
pub(crate) use orders::{RepairOrder, RepairOrders};

/// Most replicas of one class in progress at a time, by weight: eight large ones, or 64 small ones. This keeps a disk busy beside
/// its foreground work, and needs little memory.
const RUNNING_WEIGHT: usize = 64;

/// Creates replicas. It never returns.
pub(crate) async fn run(orders: Arc<RepairOrders>, context: RepairContext) {
    let mut tasks = JoinSet::new();
    let next = || orders.queue.lock().start(RUNNING_WEIGHT);
    loop {
        while let Some((_, latest)) = next() {
            tasks.spawn(execute(Arc::clone(&orders), context.clone(), latest));
        }
        // The tasks return nothing, and a panic ends the process.
        while tasks.try_join_next().is_some() {}
        orders.changed.notified().await;
    }
}

/// Executes an order, and then asks the sources that have sent wrong bytes to verify their replicas.
async fn execute(orders: Arc<RepairOrders>, context: RepairContext, latest: Latest) {
    let order = latest.borrow().clone();
    let (key, suspects) = (order.key(), &mut Vec::new());
    let context = context.for_chunk(key.0, order.length()).await;
    let report = |created| context.result(key, created);
    let result = match &order {
        RepairOrder::Replicate(order) => report(Box::pin(pull::run(&context, order, &latest, suspects)).await),
        RepairOrder::Compact(order) => report(Box::pin(build::run(&context, order, &latest, suspects)).await),
        RepairOrder::Encode(order) => report(Box::pin(encode::run(&context, order, &latest, suspects)).await),
        RepairOrder::Check(stripe) => Some(Box::pin(check::run(&context, stripe, &latest)).await),
    };
    orders.queue.lock().end(key, result);
    if orders.queue.lock().is_idle() {
        orders.idle.notify_one();
    }
    orders.changed.notify_one();
    for difference in join_all(suspects.drain(..).map(source::Source::verify)).await {
        orders.queue.lock().add(difference);
    }
}
