//! The arguments of `gabion admin notify`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use gabion_protocol::config::Span;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("receiver").required(true))]
#[command(after_help = "\
The command runs until you stop it. It sends a notification when a warning or error begins, gets
worse or ends. If it cannot read the cluster's health, it reports the finding NO_ANSWER. A
notification is sent again until the receiver accepts it.

A webhook receives a JSON object in a POST request, and must answer with a status from 200 to 299. A
command receives the same object on its standard input, and must exit with code 0. It also gets the
variables GABION_EVENT, GABION_FINDING, GABION_SEVERITY and GABION_TEXT. Both have 30 seconds.

Examples:
  # Post findings to a webhook
  gabion admin notify --webhook https://chat.example.net/hooks/storage
  # Send a test notification to a script
  gabion admin notify --command /usr/local/bin/page-me --test")]
pub(crate) struct Notify {
    /// Post each notification to this http or https URL
    #[arg(
        long,
        value_name = "URL",
        group = "receiver",
        env = "GABION_WEBHOOK",
        hide_env_values = true
    )]
    pub(crate) webhook: Option<String>,
    /// Run this shell command for each notification
    #[arg(
        long,
        value_name = "COMMAND",
        group = "receiver",
        env = "GABION_NOTIFY_COMMAND",
        hide_env_values = true
    )]
    pub(crate) command: Option<String>,
    /// Trust the certificates in this PEM file instead of those of the system
    #[arg(long, value_name = "FILE")]
    pub(crate) ca_file: Option<PathBuf>,
    /// Remember findings and unsent notifications in this file, so that a restart loses none
    #[arg(long, value_name = "FILE")]
    pub(crate) state: Option<PathBuf>,
    /// How long a finding must be gone, or the masters unresponsive, before that is reported
    #[arg(long, value_name = "TIME", default_value = "30s")]
    pub(crate) delay: Span,
    /// Read the cluster's health, send one test notification, and exit
    #[arg(long)]
    pub(crate) test: bool,
}
