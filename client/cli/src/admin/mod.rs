//! `gabion admin`: commands about the cluster itself, a file for each noun. Lasting changes print a plan first, and are
//! made with `--apply`.

pub(crate) mod access;
mod chunks;
mod cluster;
mod next_step;
mod recovery;
mod servers;
pub(crate) mod watch;

use futures_util::future::LocalBoxFuture;
use gabion_client::terminal::Failure;

use self::access::{audit, key, root, tls};
use self::chunks::{chunk, scrub};
use self::cluster::{config, holder, raft, upgrade};
use self::recovery::{backup, restore, salvage};
use self::servers::{balance, disk, inventory, server};
use self::watch::{events, health, monitoring, notify, report, space, status};
use crate::args::admin::balance::Balance;
use crate::args::admin::inventory::Inventory;
use crate::args::admin::recovery::{Backup, Restore};
use crate::args::admin::upgrade::Upgrade;
use crate::args::{Admin, Chunk, Disk, Raft, Scrub, Server};
use crate::context::Context;

/// Returns the future that runs the command. Each command has a box of its own, as in `main`.
pub(crate) fn run(context: &Context, admin: Admin) -> LocalBoxFuture<'_, Result<(), Failure>> {
    match admin {
        Admin::Status(status) => Box::pin(status::run(context, status)),
        Admin::Health(health) => Box::pin(health::run(context, health)),
        Admin::Events(events) => Box::pin(events::run(context, events)),
        Admin::Notify(args) => Box::pin(notify::run(context, args)),
        Admin::Space { path, printing } => match path {
            Some(path) => Box::pin(space::tree(context, path, printing)),
            None => Box::pin(space::run(context, printing)),
        },
        Admin::Raft(raft) => match raft {
            Raft::Status(status) => Box::pin(raft::status(context, status)),
            Raft::Add(add) => Box::pin(raft::add(context, add)),
            Raft::Remove(remove) => Box::pin(raft::remove(context, remove)),
            Raft::TransferLeader(transfer) => Box::pin(raft::transfer_leader(context, transfer)),
            Raft::Snapshot => Box::pin(raft::snapshot(context)),
        },
        Admin::Chunk(chunk) => match chunk {
            Chunk::List(list) => Box::pin(chunk::list(context, list)),
            Chunk::Show(show) => Box::pin(chunk::show(context, show)),
            Chunk::Repair(repair) => Box::pin(chunk::repair(context, repair)),
        },
        Admin::Disk(Disk::List(list)) => Box::pin(disk::list(context, list)),
        Admin::Disk(Disk::Drain(drain)) => Box::pin(disk::drain(context, drain)),
        Admin::Server(server) => match server {
            Server::List(list) => Box::pin(server::list(context, list)),
            Server::Show(show) => Box::pin(server::show(context, show)),
            Server::Drain(drain) => Box::pin(server::drain(context, drain)),
            Server::Maintenance(maintenance) => Box::pin(server::maintenance(context, maintenance)),
            Server::Remove(remove) => Box::pin(server::remove(context, remove)),
        },
        Admin::Scrub(scrub) => match scrub {
            Scrub::Start(start) => Box::pin(scrub::start(context, start)),
            Scrub::Status(status) => Box::pin(scrub::status(context, status)),
        },
        Admin::Balance(balance) => match balance {
            Balance::Plan(plan) => Box::pin(balance::plan(context, plan)),
            Balance::Start(start) => Box::pin(balance::start(context, start)),
            Balance::Stop(stop) => Box::pin(balance::stop(context, stop)),
        },
        Admin::Inventory(inventory) => match inventory {
            Inventory::Status(status) => Box::pin(inventory::status(context, status)),
            Inventory::Accept(accept) => Box::pin(inventory::accept(context, accept)),
        },
        Admin::Backup(Backup::Create(create)) => Box::pin(backup::create(context, create)),
        Admin::Restore(Restore::Status(status)) => Box::pin(restore::status(context, status)),
        Admin::Restore(Restore::Finish(finish)) => Box::pin(restore::finish(context, finish)),
        Admin::Config(command) => Box::pin(config::run(context, command)),
        Admin::Key(command) => Box::pin(key::run(context, command)),
        Admin::Audit(args) => Box::pin(audit::run(context, args)),
        Admin::Tls(command) => Box::pin(tls::run(context, command)),
        Admin::Holder(command) => Box::pin(holder::run(context, command)),
        Admin::Monitoring(args) => Box::pin(monitoring::run(context, args)),
        Admin::Root(command) => Box::pin(root::run(context, command)),
        Admin::Salvage(args) => Box::pin(salvage::run(context, args)),
        Admin::Upgrade(upgrade) => match upgrade {
            Upgrade::Status(status) => Box::pin(upgrade::status(context, status)),
            Upgrade::Next(next) => Box::pin(upgrade::next(context, next)),
            Upgrade::Finish(finish) => Box::pin(upgrade::finish(context, finish)),
        },
        Admin::Report => Box::pin(report::run(context)),
    }
}
