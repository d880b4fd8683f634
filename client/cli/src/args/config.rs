//! The arguments of `gabion admin config`.

use clap::{Args, Subcommand};

use super::common::Printing;

#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// List the masters' settings, where each value comes from, and how it can be changed
    List(ConfigList),
    /// Print the value of one setting
    Get(ConfigGet),
    /// Change a setting for the whole cluster; shows the plan, and acts with --apply
    Set(ConfigSet),
    /// Remove a value that was set with this command; shows the plan, and acts with --apply
    Reset(ConfigReset),
}

#[derive(Debug, Args)]
#[command(after_help = "\
The source of a value is one of these:
  command    an operator set it with gabion admin config set
  creation   it was stored when the cluster was created
  file       it is in the leader's configuration
  default    the leader's configuration does not mention it

Warnings name values in the masters' configurations that have no effect, or that differ between masters.")]
pub(crate) struct ConfigList {
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  gabion admin config get timing.lost")]
pub(crate) struct ConfigGet {
    /// The setting, such as timing.lost
    #[arg(value_name = "KEY")]
    pub(crate) key: String,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The value takes effect immediately. It is stored in the cluster, and overrides every master's configuration until you reset it.

Examples:
  gabion admin config set timing.lost 10m --apply
  gabion admin config set repair.source 256MiB --apply
  gabion admin config set cluster.trash 7d --apply")]
pub(crate) struct ConfigSet {
    /// The setting, such as timing.lost
    #[arg(value_name = "KEY")]
    pub(crate) key: String,
    /// The new value, written as in a configuration file
    #[arg(value_name = "VALUE", allow_negative_numbers = true)]
    pub(crate) value: String,
    /// Make the change
    #[arg(long)]
    pub(crate) apply: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Afterwards, the masters' configurations apply again. A cluster.* setting returns to the value that the cluster was created with.

Example:
  gabion admin config reset timing.lost --apply")]
pub(crate) struct ConfigReset {
    /// The setting, such as timing.lost
    #[arg(value_name = "KEY")]
    pub(crate) key: String,
    /// Make the change
    #[arg(long)]
    pub(crate) apply: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}
