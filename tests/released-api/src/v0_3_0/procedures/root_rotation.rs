//! The module `procedures::root_rotation`.

use std::path::Path;
use std::time::Duration;

use gabion_client::procedures::{Control, NextStep, root_rotation};
use gabion_client::{Error, Operator};

calls!(root_rotation {
    async fn advance(
        operator: &Operator,
        dir: &Path,
        start: bool,
        wait: Duration,
        control: &Control,
    ) -> Result<NextStep, Error>;
});
