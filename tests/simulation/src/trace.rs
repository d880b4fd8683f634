//! Writes the log of all hosts to standard output, and counts how often each message occurs.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use gabion_protocol::output;
use gabion_simulated_kernel::{self as kernel, Host};
use parking_lot::Mutex;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{ParseError, Targets};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use crate::run::ROOT;

pub(crate) type Counts = BTreeMap<String, u64>;

static COUNTS: Mutex<Counts> = Mutex::new(BTreeMap::new());

pub(crate) fn count(name: &str) {
    *COUNTS.lock().entry(name.to_owned()).or_default() += 1;
}

/// Returns the sum of the counters and log messages that begin with `prefix`.
pub(crate) fn counted(prefix: &str) -> u64 {
    sum(&COUNTS.lock(), prefix)
}

pub(crate) fn sum(counts: &Counts, prefix: &str) -> u64 {
    let matching = counts
        .range(prefix.to_owned()..)
        .take_while(|(name, _)| name.starts_with(prefix));
    matching.map(|(_, count)| count).sum()
}

pub(crate) fn counts() -> Counts {
    COUNTS.lock().clone()
}

/// Returns the messages that `RUST_LOG` adds to the trace.
pub(crate) fn requested_targets() -> Result<Targets, ParseError> {
    let requested = std::env::var("RUST_LOG").ok().filter(|targets| !targets.is_empty());
    requested.map_or_else(|| Ok(Targets::new()), |targets| targets.parse())
}

/// Begins the trace. Paths are shown without [`ROOT`].
pub(crate) fn begin() {
    let targets = requested_targets().expect("the batch has checked RUST_LOG");
    let subscriber = tracing_subscriber::registry()
        .with(Recorder)
        .with(targets.with_target("gabion", Level::DEBUG));
    tracing::subscriber::set_global_default(subscriber).expect("the trace begins once");
}

struct Recorder;

impl<S: Subscriber> Layer<S> for Recorder {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let Some(host) = Host::current_if_alive() else {
            return;
        };
        let (mut message, mut fields) = (String::new(), String::new());
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(message, "{value:?}"),
                name => write!(fields, " {name}={value:?}"),
            };
        });
        count(&message);
        let (now, level) = (kernel::now(), event.metadata().level());
        let mut line = format!(
            "{:>3}.{:06} {host:<10} {level:<5} {message}{fields}\n",
            now.as_secs(),
            now.subsec_micros()
        );
        if line.contains(ROOT) {
            line = line.replace(ROOT, "");
        }
        kernel::outside(|| output::data(&line)).expect("the trace can be written");
    }
}
