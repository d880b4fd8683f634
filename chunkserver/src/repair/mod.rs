//! Repair: a leader orders a new replica of a sealed chunk, and this server pulls it from another one.
//!
//! * [`orders`] has the orders that wait or are in progress, and the results to report; it has no side effects;
//! * [`pull`] creates one replica from another one;
//! * [`blocks`] does so from several damaged replicas, and repairs a damaged replica in place;
//! * [`build`] creates one from parts of other chunks, for a compaction;
//! * [`encode`] creates a shard of a new stripe, and [`check`] proves such a stripe;
//! * [`rebuild`] creates a shard or a whole replica by decoding a stripe;
//! * [`parity`] computes a parity shard for both of them;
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
mod shared_orders;
mod small_replicas;

use gabion_protocol::messages::master::OrderResult;
use tokio::task::JoinSet;

pub(crate) use context::RepairContext;
pub(crate) use orders::StripeOrder;
pub(crate) use shared_orders::RepairOrders;

use crate::sources::SuspectSource;
use orders::Key;

/// The result of a task of the worker.
enum Ended {
    /// An order was executed; sources sent wrong bytes.
    Order(Key, Option<OrderResult>, Vec<SuspectSource>),
    /// A source was asked to re-read its replica.
    Verified(Option<OrderResult>),
}

/// Creates replicas. It never returns.
pub(crate) async fn run(orders: RepairOrders, context: RepairContext) {
    let mut tasks: JoinSet<Ended> = JoinSet::new();
    loop {
        while let Some((key, order)) = orders.next_replication() {
            let context = context.for_chunk(key.0);
            tasks.spawn(async move {
                let mut suspects = Vec::new();
                let created = Box::pin(pull::run(&context, &order, &mut suspects)).await;
                Ended::Order(key, context.result(key, created), suspects)
            });
        }
        while let Some((key, order)) = orders.next_compaction() {
            let context = context.for_chunk(key.0);
            tasks.spawn(async move {
                let mut suspects = Vec::new();
                let created = Box::pin(build::run(&context, &order, &mut suspects)).await;
                Ended::Order(key, context.result(key, created), suspects)
            });
        }
        while let Some((key, latest)) = orders.next_stripe() {
            let (context, order) = (context.for_chunk(key.0), latest.borrow().clone());
            tasks.spawn(async move {
                let mut suspects = Vec::new();
                let result = match &order {
                    StripeOrder::Encode(order) => context.result(
                        key,
                        Box::pin(encode::run(&context, (order, &latest), &mut suspects)).await,
                    ),
                    StripeOrder::Check(stripe) => Some(Box::pin(check::run(&context, stripe, &latest)).await),
                };
                Ended::Order(key, result, suspects)
            });
        }
        tokio::select! {
            Some(ended) = tasks.join_next() => match ended {
                Ok(Ended::Order(key, result, suspects)) => {
                    orders.end(key, result);
                    for suspect in suspects {
                        tasks.spawn(async move { Ended::Verified(suspect.verify_source().await) });
                    }
                }
                Ok(Ended::Verified(difference)) => orders.report(difference),
                // A panic ends the process; otherwise the worker itself is being stopped.
                Err(error) => tracing::error!(%error, "replication task ended unexpectedly"),
            },
            () = orders.wait_ordered() => {}
        }
    }
}
