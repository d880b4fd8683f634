//! The invariants of the masters that every seed checks, whichever workloads it runs.

pub(crate) mod state;
pub(crate) mod witness;

use crate::run::Check;

pub(crate) async fn start() -> Check {
    let (witness, state) = (witness::start(), state::start());
    Box::pin(async move {
        witness.await;
        state.await;
    })
}
