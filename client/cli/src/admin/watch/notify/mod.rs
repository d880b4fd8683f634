//! `gabion admin notify`: tells a webhook or a command when findings begin and end.
//!
//! | module | subject |
//! |---|---|
//! | `tracker` | decides which notifications are due, and queues them |
//! | `notification` | a notification as text and as JSON |
//! | `webhook`, `shell` | the two kinds of receiver |

mod notification;
mod shell;
mod tracker;
mod webhook;

use std::cell::RefCell;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use gabion_client::terminal::{Failure, text};
use gabion_protocol::output::note;
use gabion_protocol::process::{monotonic, wall_ms};
use gabion_protocol::{ClusterId, ErrorCode, durable};

use self::notification::Notification;
use self::tracker::{Moment, Tracker};
use self::webhook::Webhook;
use crate::args::admin::notify::Notify;
use crate::context::Context;

/// The longest time between two requests for the cluster's health.
const POLL_MAX: Duration = Duration::from_secs(5);
/// The shortest one, which is how long the masters reuse an answer.
const POLL_MIN: Duration = Duration::from_secs(1);
/// The time that the masters have for an answer. The client would keep trying for as long as `--wait` allows.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// The time that a receiver has for one notification.
const DELIVERY_MAX: Duration = Duration::from_secs(30);
/// The pause after a failed delivery doubles from the first of these to the second.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

enum Receiver {
    Webhook(Webhook),
    Command(String),
}

impl Receiver {
    /// Delivers one notification, or returns why that failed.
    async fn deliver(&self, notification: &Notification, cluster: ClusterId) -> Result<(), String> {
        let json = notification.json(cluster);
        let delivery = async {
            match self {
                Self::Webhook(webhook) => webhook.post(json).await,
                Self::Command(command) => shell::run(command, notification, &json).await,
            }
        };
        let late = |_| Err(format!("the receiver took more than {} s", DELIVERY_MAX.as_secs()));
        let delivered = tokio::time::timeout(DELIVERY_MAX, Box::pin(delivery)).await;
        delivered.unwrap_or_else(late)
    }
}

pub(crate) async fn run(context: &Context, arguments: Notify) -> Result<(), Failure> {
    let receiver = match &arguments.webhook {
        Some(url) => Receiver::Webhook(Webhook::new(url, arguments.ca_file.as_deref())?),
        None => Receiver::Command(arguments.command.unwrap_or_default()),
    };
    if arguments.test {
        return context.until_stopped(test(context, &receiver)).await;
    }
    let notifier = Notifier {
        context,
        tracker: RefCell::new(arguments.state.as_deref().map(load).unwrap_or_default()),
        state_file: arguments.state,
        queued: tokio::sync::Notify::new(),
    };
    // A receiver that hangs must not keep findings from being noticed.
    let both = async {
        tokio::join!(notifier.watch(arguments.delay.0), notifier.send(&receiver));
        Ok(())
    };
    context.until_stopped(Box::pin(both)).await
}

async fn test(context: &Context, receiver: &Receiver) -> Result<(), Failure> {
    let overview = context.operator.overview().await?;
    let notification = Notification::test(overview.health(), wall_ms());
    receiver.deliver(&notification, overview.cluster).await.map_err(|why| {
        Failure::code(
            ErrorCode::Unreachable,
            format!("cannot deliver the test notification: {why}"),
            "check the webhook or the command",
        )
    })?;
    context.say("the test notification was accepted");
    Ok(())
}

/// Reads the state file. A file that cannot be used must not silence all notifications, so it only causes a warning.
fn load(file: &Path) -> Tracker {
    match std::fs::read(file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
        Ok(tracker) => return tracker,
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => note(format_args!("warning: cannot read {}: {error}", file.display())),
    }
    Tracker::default()
}

struct Notifier<'a> {
    context: &'a Context,
    tracker: RefCell<Tracker>,
    state_file: Option<PathBuf>,
    queued: tokio::sync::Notify,
}

impl Notifier<'_> {
    /// Reads the cluster's health and queues notifications, forever.
    async fn watch(&self, delay: Duration) {
        loop {
            let asked = monotonic();
            let answer = tokio::time::timeout(ANSWER_MAX, self.context.operator.overview()).await;
            let answer = match &answer {
                Ok(answer) => answer.as_ref().map_err(ToString::to_string),
                Err(_) => Err("cannot read the cluster's health: no master answers".to_owned()),
            };
            let moment = Moment {
                asked,
                monotonic: monotonic(),
                wall_ms: wall_ms(),
            };
            if self.tracker.borrow_mut().observe(answer, moment, delay) {
                self.save();
                self.queued.notify_one();
            }
            tokio::time::sleep((delay / 2).clamp(POLL_MIN, POLL_MAX)).await;
        }
    }

    /// Delivers the queued notifications, forever.
    async fn send(&self, receiver: &Receiver) {
        let mut pause = RETRY.0;
        loop {
            let next = self.tracker.borrow().next().cloned();
            let Some(next) = next else {
                self.queued.notified().await;
                continue;
            };
            match receiver.deliver(&next, self.context.config.key.cluster).await {
                Ok(()) => {
                    self.tracker.borrow_mut().delivered(&next);
                    self.save();
                    self.context.say(&format!("sent: {}", next.text()));
                    pause = RETRY.0;
                }
                Err(why) => {
                    let why = text::printable(&why);
                    note(format_args!(
                        "warning: cannot send \"{}\": {why}; retrying",
                        next.text()
                    ));
                    self.tracker.borrow_mut().defer(&next);
                    tokio::time::sleep(pause).await;
                    pause = RETRY.1.min(2 * pause);
                }
            }
        }
    }

    fn save(&self) {
        let Some(file) = &self.state_file else { return };
        let json = serde_json::to_vec(&*self.tracker.borrow()).map_err(std::io::Error::from);
        if let Err(error) = json.and_then(|json| durable::replace_file(file, &json, 0o600)) {
            note(format_args!("warning: cannot write {}: {error}", file.display()));
        }
    }
}
