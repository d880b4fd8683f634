//! Logging to standard error. Standard output is for data.
//!
//! A condition that persists must not bury the other lines, so repeated warnings and errors are summarised once a minute.
//! `repeats` decides which lines are left out. At the levels `debug` and `trace`, every line is logged.

mod repeats;

use std::fmt::Write as _;
use std::sync::{Arc, Once};
use std::time::Duration;

use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;

use self::repeats::Repeats;

/// The interval between two summaries.
const PERIOD: Duration = Duration::from_secs(60);

/// Starts logging to standard error, filtered by `RUST_LOG` (`info` if it is not set).
pub fn init_logging() {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info,openraft=error,s3s=off"));
    let is_verbose = filter.max_level_hint().is_none_or(|level| level >= Level::DEBUG);
    // A filter that names only some modules must not hide the summaries of their lines.
    let summaries = concat!(module_path!(), "=warn")
        .parse()
        .expect("a module path and a level make a directive");
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter.add_directive(summaries))
        .with_writer(std::io::stderr)
        // A failed write would be reported with `eprintln!`, which panics for the same reason.
        .log_internal_errors(false)
        .with_ansi(rustix::termios::isatty(std::io::stderr()))
        .finish();
    // Fails only if logging is set up already, as in tests that start servers in one process.
    let _ = subscriber.with(Summariser::new(!is_verbose)).try_init();
}

/// A statement in the code that logs, with its level.
type Statement = (Identifier, Level);

/// Leaves out repeated warnings and errors, and logs how many there were.
struct Summariser {
    is_on: bool,
    repeats: Arc<Mutex<Repeats<Statement>>>,
    /// The thread starts with the first warning, which most commands never log.
    thread: Once,
}

impl Summariser {
    fn new(is_on: bool) -> Self {
        Self {
            is_on,
            repeats: Arc::new(Mutex::new(Repeats::new())),
            thread: Once::new(),
        }
    }
}

impl<S: Subscriber> Layer<S> for Summariser {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if !self.is_on || *metadata.level() > Level::WARN || metadata.target() == module_path!() {
            return true;
        }
        self.thread.call_once(|| {
            let repeats = Arc::clone(&self.repeats);
            let summarise = move || loop {
                std::thread::sleep(PERIOD);
                log_summaries(&repeats);
            };
            // If no thread can be started, the first occurrences are still logged.
            let _ = std::thread::Builder::new()
                .name("log-summary".to_owned())
                .spawn(summarise);
        });
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn std::fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(line, "{value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        self.repeats
            .lock()
            .admit((metadata.callsite(), *metadata.level()), line)
    }
}

fn log_summaries(repeats: &Mutex<Repeats<Statement>>) {
    let summaries = repeats.lock().end_period();
    for summary in summaries {
        let (count, last) = (summary.count, summary.last);
        if summary.statement.1 == Level::ERROR {
            tracing::error!("suppressed {count} similar lines in the last minute; the latest: {last}");
        } else {
            tracing::warn!("suppressed {count} similar lines in the last minute; the latest: {last}");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Seek as _};

    use super::*;

    #[test]
    fn a_repeated_warning_is_logged_once_and_then_counted() {
        let mut file = tempfile::tempfile().unwrap();
        let summariser = Summariser::new(true);
        let repeats = Arc::clone(&summariser.repeats);
        let format = tracing_subscriber::fmt()
            .without_time()
            .with_ansi(false)
            .with_target(false);
        let subscriber = format.with_writer(file.try_clone().unwrap()).finish();
        tracing::subscriber::with_default(subscriber.with(summariser), || {
            for server in [1, 1, 2, 1] {
                tracing::warn!(server, "cannot connect");
            }
            for _ in 0..2 {
                tracing::info!("registered");
            }
            log_summaries(&repeats);
        });
        let mut log = String::new();
        file.rewind().unwrap();
        file.read_to_string(&mut log).unwrap();
        let expected = [
            "WARN cannot connect server=1",
            "WARN cannot connect server=2",
            "INFO registered",
            "INFO registered",
            "WARN suppressed 2 similar lines in the last minute; the latest: cannot connect server=1",
        ];
        assert_eq!(log.lines().map(str::trim).collect::<Vec<_>>(), expected);
    }
}
