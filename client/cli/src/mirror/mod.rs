//! `gabion mirror`: keeps a directory up to date with one in another cluster.

mod peer;
mod roles;
mod service;
mod status;
mod takeover;

use futures_util::future::LocalBoxFuture;
use gabion_client::procedures::mirror::Goal;
use gabion_client::terminal::Failure;

use crate::args::mirror::Mirror;
use crate::context::Context;

pub(crate) fn run(context: &Context, command: Mirror) -> LocalBoxFuture<'_, Result<(), Failure>> {
    match command {
        Mirror::Create(create) => Box::pin(roles::create(context, create)),
        Mirror::Run(run) => Box::pin(service::run(context, run)),
        Mirror::Status(status) => Box::pin(status::show(context, status)),
        Mirror::Set(set) => Box::pin(roles::set(context, set)),
        Mirror::Repair(repair) => Box::pin(service::repair(context, repair)),
        Mirror::Takeover(arguments) => Box::pin(takeover::takeover(context, arguments)),
        Mirror::Check(check) => Box::pin(takeover::check(context, check)),
        Mirror::Rehearse(rehearse) => Box::pin(takeover::rehearse(context, rehearse)),
        Mirror::Promote(change) => Box::pin(roles::promote(context, change)),
        Mirror::Switch(switch) => Box::pin(roles::switch(context, switch, Goal::Switch)),
        Mirror::Failback(back) => Box::pin(roles::switch(
            context,
            back.switch,
            if back.follow { Goal::Follow } else { Goal::Failback },
        )),
        Mirror::Remove(remove) => Box::pin(roles::remove(context, remove)),
    }
}
