//! The module `procedures::upgrade`.

use std::fmt::Debug;
use std::time::Duration;

use gabion_client::procedures::upgrade::{self, Readiness, State, Status};
use gabion_client::procedures::{Control, NextStep};
use gabion_client::{Error, Operator};
use serde::Serialize;

calls!(upgrade {
    async fn next(operator: &Operator, wait: Duration, control: &Control) -> Result<NextStep, Error>;
    async fn reason_to_wait(operator: &Operator, name: &str) -> Result<Option<String>, Error>;
    async fn status(operator: &Operator) -> Result<Status, Error>;
});

fields!(Readiness { id: u64, name: Option<String>, level: Option<u32>, state: State, error: Option<String> });
calls!(Readiness {
    fn label(this: &Readiness) -> String;
});

variants!(State {
    Ready,
    Old,
    Silent,
    Unknown
});

fields!(Status { level: u32, newest_level: u32, can_finish: bool, masters: Vec<Readiness>, servers: Vec<Readiness> });
calls!(Status {
    fn check_ready(this: &Status) -> Result<(), Error>;
    fn advice(this: &Status) -> String;
});

implements!([Clone + Debug + Send + Serialize + Sync + Unpin] for Readiness, Status);
implements!([Copy + Debug + Eq + Send + Serialize + Sync + Unpin] for State);
