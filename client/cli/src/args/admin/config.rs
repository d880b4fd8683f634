//! The arguments of `gabion admin config`.

use clap::{Args, Subcommand};

use super::access::Applying;
use crate::args::common::Printing;

#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// List the masters' settings, with the source of each value and how to change it
    #[command(after_help = "\
Each value has one of these sources:
  command    an operator set it with `gabion admin config set`
  creation   it was stored when the cluster was created
  file       it is set in the leader's configuration
  default    it is not set in the leader's configuration

The command warns you if a value in a master's configuration has no effect, or differs from one
master to another.

Examples:
  # List all settings
  gabion admin config list")]
    List(Printing),
    /// Print the value of one setting
    Get(ConfigGet),
    /// Change a setting for the whole cluster (dry run without --apply)
    Set(ConfigSet),
    /// Undo `gabion admin config set` for a setting (dry run without --apply)
    Reset(ConfigReset),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Show how long a chunkserver may be unresponsive before it counts as lost
  gabion admin config get timing.lost")]
pub(crate) struct ConfigGet {
    /// Name of the setting, for example timing.lost
    pub(crate) key: String,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The value takes effect immediately. It is stored in the cluster, and overrides every master's
configuration until you reset it.

Examples:
  # Wait ten minutes before treating an unresponsive chunkserver as lost
  gabion admin config set timing.lost 10m --apply
  # Let each chunkserver send more repair data at a time
  gabion admin config set repair.source 256MiB --apply
  # Keep removed files in the trash for a week
  gabion admin config set cluster.trash 7d --apply")]
pub(crate) struct ConfigSet {
    /// Name of the setting, for example timing.lost
    pub(crate) key: String,
    /// The new value, written as in a configuration file
    #[arg(value_name = "VALUE", allow_negative_numbers = true)]
    pub(crate) value: String,
    #[command(flatten)]
    pub(crate) applying: Applying,
}

#[derive(Debug, Args)]
#[command(after_help = "\
After a reset, the value in the masters' configuration applies again. A `cluster.*` setting reverts
to the value that the cluster was created with.

Examples:
  # Return to the configured value of timing.lost
  gabion admin config reset timing.lost --apply")]
pub(crate) struct ConfigReset {
    /// Name of the setting, for example timing.lost
    pub(crate) key: String,
    #[command(flatten)]
    pub(crate) applying: Applying,
}
