//! The arguments of `gabion admin key`, `gabion admin audit` and `gabion whoami`.

use std::num::NonZeroU32;

use clap::{ArgGroup, Args, Subcommand, ValueEnum, value_parser};
use gabion_protocol::FsPath;
use gabion_protocol::access::Right;
use gabion_protocol::config::Span;
use gabion_protocol::keys::{Role, is_key_name, is_person_name, split_delegate, split_guest};
use gabion_protocol::limits::KEY_NAME_BYTES_MAX;
use gabion_protocol::messages::master::DefaultAccess;

use crate::args::common::{Printing, PrintingSizes, remote_path};

#[derive(Debug, Subcommand)]
pub(crate) enum Key {
    /// List the keys, with their rights and their last use
    #[command(after_help = "\
The list contains every key that has been used, granted a directory or revoked. The masters do not
know about keys that have only been issued. Times are accurate to an hour.

LEVEL is the highest feature level of the programs that used the key, TLS says whether their
connections were encrypted, and ROOT is the number of the root key that the key was issued from.

Examples:
  # List all keys
  gabion admin key list")]
    List(Printing),
    /// Show a person's keys, grants, groups, S3 keys, sessions and links
    Show(KeyShow),
    /// Give client keys a right on a directory (dry run without --apply)
    Grant(KeyGrant),
    /// Withdraw a grant from client keys (dry run without --apply)
    Withdraw(KeyWithdraw),
    /// Accept that client keys have lost grants (dry run without --apply)
    Forget(KeyForget),
    /// Set the access of client keys that have never had a grant (dry run without --apply)
    Default(KeyDefault),
    /// Lower a client key's share of the leader, or cap its requests (dry run without --apply)
    Limit(KeyLimitChange),
    /// List the keys that have a limit
    #[command(after_help = "\
Examples:
  # List all limits
  gabion admin key limits")]
    Limits(Printing),
    /// Give the name of a console user to another account (dry run without --apply)
    Pin(KeyPin),
    /// Revoke a person or a key permanently (dry run without --apply)
    Revoke(KeyRevoke),
    /// Let client keys work again after a restore (dry run without --apply)
    #[command(after_help = "\
A restore of the masters undoes all changes made after its source, including those that closed
access. It therefore suspends all client keys. Repeat those changes before you run this command.

Examples:
  # Show which access the client keys would get back
  gabion admin key resume
  # Resume the client keys
  gabion admin key resume --apply")]
    Resume(Applying),
}

/// Whether a change is made, and how its plan is printed.
#[derive(Debug, Args)]
pub(crate) struct Applying {
    /// Make the change; without this option, only show the plan
    #[arg(long)]
    pub(crate) apply: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limit").required(true).multiple(true), after_help = "\
A lower share matters only while keys compete for the leader. A cap always applies. Both take effect
immediately, and make the key's jobs slower without failing them. The options replace the key's
whole limit, so give both to keep both.

Examples:
  # Give a key a quarter of the time that other keys get
  gabion admin key limit ci --share 25 --apply
  # Allow it 200 requests per second instead
  gabion admin key limit ci --requests 200 --apply
  # Remove its limit
  gabion admin key limit ci --clear --apply")]
pub(crate) struct KeyLimitChange {
    /// Name of the client key
    #[arg(value_name = "NAME", value_parser = key_name)]
    pub(crate) name: String,
    /// Share of the leader's time, in percent of an ordinary key's share
    #[arg(long, group = "limit", value_name = "PERCENT", value_parser = value_parser!(u8).range(1..=100))]
    pub(crate) share: Option<u8>,
    /// Maximum number of requests per second
    #[arg(long, group = "limit", value_name = "N")]
    pub(crate) requests: Option<NonZeroU32>,
    /// Remove the key's limit
    #[arg(long, group = "limit", conflicts_with_all = ["share", "requests"])]
    clear: bool,
    #[command(flatten)]
    pub(crate) applying: Applying,
}

/// The names of several keys, as one argument.
#[derive(Debug, Clone)]
pub(crate) struct KeyNames(pub(crate) Vec<String>);

#[derive(Debug, Args)]
#[command(after_help = "\
A grant covers the directory and everything below it. A key's first grant confines the key: from
then on, it can use only the directories that it has been granted. Granting the same directory
again replaces the right. The grant is suspended while its directory is not at that path.

With --history, the keys can also read and restore what the directory held in the snapshots, the old
versions and the trash of the directories above it. This lasts until you withdraw it, or the
directory leaves its path.

With --team, the groups also get ACLs on the directory, on all in it that they can read, and on all
that is created there. New entries are closed to everybody else. Withdrawing the grant leaves those
ACLs in place.

Examples:
  # Show what two keys would gain
  gabion admin key grant ann,ci /teams/a --write
  # Let a key read a directory
  gabion admin key grant ann /datasets --read --apply")]
pub(crate) struct KeyGrant {
    /// Names of the client keys, separated by commas
    #[arg(value_name = "NAME,…", value_parser = key_names)]
    pub(crate) names: KeyNames,
    /// Directory to grant; it must exist
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    #[command(flatten)]
    pub(crate) right: RightFlags,
    /// Also allow reading the directory's past in snapshots and versions that belong to a parent
    #[arg(long)]
    pub(crate) history: bool,
    /// Also give these groups that right to the files, whoever owns them
    #[arg(long)]
    pub(crate) team: bool,
    #[command(flatten)]
    pub(crate) applying: Applying,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct RightFlags {
    /// Allow listing directories and reading files
    #[arg(long)]
    read: bool,
    /// Allow reading, and creating, changing, renaming and removing files and directories
    #[arg(long)]
    write: bool,
    /// Allow reading and writing, managing snapshots and versions, and emptying or bypassing the trash
    #[arg(long)]
    manage: bool,
}

impl From<RightFlags> for Right {
    fn from(flags: RightFlags) -> Self {
        match flags {
            RightFlags { manage: true, .. } => Self::Manage,
            RightFlags { write: true, .. } => Self::Write,
            RightFlags { .. } => Self::Read,
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
A key that loses its last grant has no access, whatever the cluster's default is.

Examples:
  # Withdraw a directory from a key
  gabion admin key withdraw ci /teams/a --apply")]
pub(crate) struct KeyWithdraw {
    /// Names of the client keys, separated by commas
    #[arg(value_name = "NAME,…", value_parser = key_names)]
    pub(crate) names: KeyNames,
    /// Path of the grant, as `gabion admin key list` shows it
    #[arg(value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: FsPath,
    /// Withdraw only the right that `grant --history` has added
    #[arg(long)]
    pub(crate) history: bool,
    #[command(flatten)]
    pub(crate) applying: Applying,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Once a key has lost a grant, listing the directory above it ends with an error, so that programs
such as `rsync --delete` keep their copy. After this command, the directory looks removed.

Examples:
  # Accept the loss of one directory
  gabion admin key forget ci /teams/a --apply")]
pub(crate) struct KeyForget {
    /// Names of the client keys, separated by commas
    #[arg(value_name = "NAME,…", value_parser = key_names)]
    pub(crate) names: KeyNames,
    /// Accept only the losses at and below this path
    #[arg(value_name = "PATH", value_parser = remote_path, default_value = "/")]
    pub(crate) path: FsPath,
    #[command(flatten)]
    pub(crate) applying: Applying,
}

#[derive(Debug, Args)]
#[command(after_help = "\
A new cluster gives such keys no access. The default never applies to operator keys.

Examples:
  # Show which keys in use would lose their access
  gabion admin key default none
  # Require a grant for every client key
  gabion admin key default none --apply")]
pub(crate) struct KeyDefault {
    /// What such keys may do
    #[arg(value_name = "ACCESS", ignore_case = true)]
    pub(crate) access: AccessName,
    #[command(flatten)]
    pub(crate) applying: Applying,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum AccessName {
    None,
    Full,
}

impl From<AccessName> for DefaultAccess {
    fn from(name: AccessName) -> Self {
        match name {
            AccessName::None => Self::None,
            AccessName::Full => Self::Full,
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
A person is the client key, the operator key and the console users that have one name. The command
lists all that `gabion admin key revoke` would end.

Examples:
  # Show all that a person has
  gabion admin key show ann")]
pub(crate) struct KeyShow {
    /// Name of the person
    #[arg(value_name = "NAME", value_parser = person_name)]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The masters close the connections of each key and console user with that name, and refuse them from
then on. Their S3 keys, service accounts, sessions and links end too. You cannot undo this, and the
name can never be used again. You cannot revoke the key that you run the command with.

Examples:
  # End all that a person has
  gabion admin key revoke bob --apply
  # Revoke only a client key, and what belongs to it
  gabion admin key revoke ci --role client --apply")]
pub(crate) struct KeyRevoke {
    /// Name of the person or the key
    #[arg(value_name = "NAME", value_parser = person_name)]
    pub(crate) name: String,
    /// Revoke only the key that was issued for this role
    #[arg(long, value_name = "ROLE", ignore_case = true)]
    pub(crate) role: Option<RoleName>,
    #[command(flatten)]
    pub(crate) applying: Applying,
}

#[derive(Debug, Args)]
#[command(after_help = "\
A name is pinned to the first account that signs in with it, and the console refuses any other. With
this command, another account gets the name, with its grants and its files. The sessions, links and
S3 keys that KEY/USER owns end. A client key USER keeps working. So do the S3 keys that USER owns,
which by default include the S3 key USER, unless the provider refuses the former account.

Examples:
  # Give a name to the account that the console has refused
  gabion admin key pin web/ann --issuer https://id.example.net --subject 8f3c1a --apply
  # Follow a provider to its new address
  gabion admin key pin web/ann,web/bob --issuer https://login.example.net --apply")]
pub(crate) struct KeyPin {
    /// Console users, each as KEY/USER, separated by commas
    #[arg(value_name = "NAME,…", value_parser = key_names)]
    pub(crate) names: KeyNames,
    /// The provider, exactly as its tokens name it
    #[arg(long, value_name = "URL")]
    pub(crate) issuer: String,
    /// The provider's id for the account [default: the one that each name is pinned to]
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    pub(crate) subject: Option<String>,
    #[command(flatten)]
    pub(crate) applying: Applying,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum RoleName {
    Client,
    Operator,
    Chunkserver,
}

impl From<RoleName> for Role {
    fn from(name: RoleName) -> Self {
        match name {
            RoleName::Client => Self::Client,
            RoleName::Operator => Self::Operator,
            RoleName::Chunkserver => Self::Chunkserver,
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
The trail records what was removed, replaced, renamed or restored, oldest first. A whole tree is one
record. Overwriting a file in place is recorded once an hour for each file and user. Each key's
records are kept for 90 days or up to 16 MiB, and the command warns you if records that you asked
for may have been dropped.

The masters verify the key of each record. They cannot verify the user, which is only a claim by
the mount or S3 gateway that holds the key.

Examples:
  # Show what happened to a directory in the last 24 hours
  gabion admin audit --path /teams/a --since 1d
  # Follow the changes of one key as JSON
  gabion admin audit --key ann -f -o jsonl")]
pub(crate) struct Audit {
    /// Show only records about PATH, its contents and the directories above it
    #[arg(long, value_name = "PATH", value_parser = remote_path)]
    pub(crate) path: Option<FsPath>,
    /// Show only the records of the key with this name
    #[arg(long, value_name = "NAME", value_parser = key_name)]
    pub(crate) key: Option<String>,
    /// Show only records that are less than TIME old, for example 1d
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<Span>,
    /// Keep printing new records until interrupted
    #[arg(short, long)]
    pub(crate) follow: bool,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Show which directories you may use
  gabion whoami")]
pub(crate) struct Whoami {
    #[command(flatten)]
    pub(crate) printing: Printing,
}

fn key_name(text: &str) -> Result<String, String> {
    match text.trim() {
        name if is_key_name(name) || split_guest(name).is_some() || split_delegate(name).is_some() => {
            Ok(name.to_owned())
        }
        name if name.contains('/') => Err(format!(
            "a person is written KEY/USER, and a group KEY/group:NAME, with at most {KEY_NAME_BYTES_MAX} bytes in all"
        )),
        name if name.contains('@') => {
            Err("omit `@` and the number of the root key, because a name covers the keys from every root".to_owned())
        }
        _ => Err(format!(
            "the name of a key consists of 1 to {KEY_NAME_BYTES_MAX} ASCII letters, digits, dots, hyphens and underscores"
        )),
    }
}

fn person_name(text: &str) -> Result<String, String> {
    match text.trim() {
        name if is_person_name(name) => Ok(name.to_owned()),
        name => key_name(name),
    }
}

fn key_names(text: &str) -> Result<KeyNames, String> {
    text.split(',').map(key_name).collect::<Result<_, _>>().map(KeyNames)
}
