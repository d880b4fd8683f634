//! The command line.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Parser;
use gabion_client::terminal::Failure;
use gabion_client::{Config, DiskCacheConfig, FsPath};
use gabion_options::ClusterOptions;
use gabion_protocol::config::{Size, Span};

use super::own_files::OwnFiles;
use crate::options::{KernelFlag, MEMORY_BYTES_MIN, MountOptions};

/// A mount waits longer than other commands do, because few programs retry a call that has failed.
const WAIT: Duration = Duration::from_secs(120);
const WAIT_HELP: &str =
    "How long file operations wait for an unavailable cluster before they fail [env: GABION_WAIT] [default: 2m]";

/// Mount the cluster, or one of its directories, as a local file system
#[derive(Debug, Parser)]
#[command(
    name = "gabion-mount",
    version,
    args_override_self = true,
    override_usage = "gabion mount [OPTIONS] [DIRECTORY] <MOUNTPOINT>"
)]
#[command(mut_arg("wait", |wait| wait.help(WAIT_HELP)))]
#[command(after_help = "\
The command returns when the mount is ready, and the mount keeps running in the background. To
unmount, run `gabion umount MOUNTPOINT`.

Examples:
  # Mount the whole cluster
  gabion mount ~/gabion
  # Mount one directory read-only
  gabion mount --read-only /photos ~/photos
  # Mount for all users of this machine
  gabion mount --allow-other /mnt/gabion")]
pub(crate) struct Arguments {
    /// Directory on the cluster [default: /], followed by the local mount point
    #[arg(value_name = "PATH", required_unless_present = "keep", num_args = 1..=2)]
    paths: Vec<PathBuf>,
    /// Mount read-only
    #[arg(long)]
    pub(crate) read_only: bool,
    /// Let other users of this machine access the mount, subject to file permissions
    #[arg(long)]
    allow_other: bool,
    /// Allow ID-mapped mounts of this one, for containers in user namespaces; implies --allow-other
    #[arg(long)]
    allow_idmap: bool,
    /// How long changes from other machines can take to appear in open files; 0s turns off all metadata caching
    #[arg(long, value_name = "TIME", default_value = "1s")]
    cache: Span,
    /// Memory limit for buffered writes and read-ahead
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = memory)]
    memory: u64,
    /// Keep the data that programs read in this local directory [env: GABION_DISK_CACHE]
    #[arg(long, value_name = "DIR", requires = "disk_cache_size")]
    disk_cache: Option<PathBuf>,
    /// Size limit for --disk-cache [env: GABION_DISK_CACHE_SIZE]
    #[arg(long, value_name = "SIZE", requires = "disk_cache")]
    disk_cache_size: Option<Size>,
    /// Delete removed, replaced and truncated files permanently instead of moving them to the trash
    #[arg(long)]
    now: bool,
    /// Apply file locks only within this mount, not across machines
    #[arg(long)]
    local_locks: bool,
    /// Speed up work on many small files by storing changes in the background; a crash can lose the last second, even of closed files
    #[arg(long)]
    write_back: bool,
    /// Show all files as owned by this user ID
    #[arg(long, value_name = "N")]
    uid: Option<u32>,
    /// Show all files as owned by this group ID
    #[arg(long, value_name = "N")]
    gid: Option<u32>,
    /// Ignore POSIX ACLs, which speeds up access to the files of other users; nobody gains access by this
    #[arg(long)]
    no_acl: bool,

    /// Store owners and groups as numbers instead of names
    #[arg(long)]
    numeric_ids: bool,
    /// Use the keeper at this socket, so that open files survive a restart; takes over a mount that is already there
    #[arg(long, value_name = "SOCKET")]
    pub(crate) keeper: Option<PathBuf>,
    /// Run a keeper at this socket instead of mounting; --wait limits how long it holds a mount that has no process
    #[arg(long, value_name = "SOCKET", conflicts_with_all = ["paths", "keeper", "unmount", "remount"])]
    pub(crate) keep: Option<PathBuf>,
    /// Mount flags for the kernel, as described in mount(8)
    #[arg(long, value_name = "FLAG,…", value_delimiter = ',')]
    pub(crate) flags: Vec<KernelFlag>,
    /// Stay in the foreground, and log to standard error
    #[arg(short, long)]
    pub(crate) foreground: bool,
    /// Append the log to this file [default: in /var/log/gabion-mount for root, or else in ~/.local/state/gabion-mount]
    #[arg(long, value_name = "FILE")]
    pub(crate) log: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterOptions,
    /// Print only errors
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Has no effect, because logging is always enabled for a mount
    #[arg(short, long = "verbose", hide = true)]
    verbose: bool,
    /// Unmount instead of mounting, like `gabion umount`
    #[arg(long, hide = true)]
    pub(crate) unmount: bool,
    /// See `gabion umount --help`
    #[arg(long, hide = true, requires = "unmount")]
    pub(crate) lazy: bool,
    /// Change the flags of a running mount, like `mount -o remount`
    #[arg(long, hide = true, conflicts_with = "unmount")]
    pub(crate) remount: bool,
    /// Hold the mount for the keeper at this socket without serving it, until a successor comes or --wait has passed
    #[arg(long, hide = true, value_name = "SOCKET", conflicts_with_all = ["keep", "keeper", "unmount", "remount"])]
    pub(crate) stand_by: Option<PathBuf>,
}

impl Arguments {
    pub(crate) fn mountpoint(&self) -> &Path {
        self.paths.last().expect("clap demands a path")
    }

    /// Returns the directory of the cluster, given as `/a/b` or `gabion:/a/b`. Fails if that is not a valid path.
    fn directory(&self) -> Result<FsPath, Failure> {
        let help = "specify the cluster directory and then the mount point, as in `gabion mount /photos ~/photos`";
        let directory = match self.paths.as_slice() {
            [_] => return Ok(FsPath::root()),
            [directory, _] => directory,
            _ => return Err(Failure::usage("cannot mount more than one directory", help)),
        };
        let wrong = |why: &str| Failure::usage(format!("cannot mount {directory:?}: {why}"), help);
        let text = directory.to_str().ok_or_else(|| wrong("the path is not valid UTF-8"))?;
        FsPath::parse(text.strip_prefix("gabion:").unwrap_or(text)).map_err(|error| wrong(&error.to_string()))
    }

    /// Returns the options of the mount. Fails if the directory is invalid, or the masters or the key are not configured.
    pub(crate) fn options(&self) -> Result<MountOptions, Failure> {
        let directory = self.directory()?;
        Ok(MountOptions {
            config: self.config()?,
            directory,
            mountpoint: self.mountpoint().to_owned(),
            read_only: self.read_only,
            allow_other: self.allow_other || self.allow_idmap,
            allow_idmap: self.allow_idmap,
            cache: self.cache.0,
            memory_bytes: self.memory,
            bypass_trash: self.now,
            local_locks: self.local_locks,
            write_back: self.write_back,
            uid: self.uid,
            gid: self.gid,
            acl: !self.no_acl,
            numeric_ids: self.numeric_ids,
            flags: self.flags.clone(),
        })
    }

    /// Returns how long unmounting waits for the queue of `--write-back`, or a keeper for a successor.
    pub(crate) fn local_wait(&self) -> Duration {
        // `Config` would also ask for the masters and a key, which neither needs.
        let from_variable = || std::env::var("GABION_WAIT").ok()?.parse().ok();
        self.cluster.wait.or_else(from_variable).map_or(WAIT, |wait| wait.0)
    }

    /// Returns how to reach the cluster. Fails as [`Config::with_settings`] does.
    fn config(&self) -> Result<Config, Failure> {
        let is_unset = std::env::var_os("GABION_WAIT").is_none_or(|value| value.is_empty());
        let files = OwnFiles::new(self.mountpoint());
        let mut settings = self.cluster.settings();
        settings.wait = settings.wait.or_else(|| is_unset.then_some(WAIT));
        let mut config =
            Config::with_checked_files(settings, |file| files.check_readable(file))?.with_tls(self.cluster.tls);
        if let Some(directory) = self.disk_cache.clone() {
            let checked = DiskCacheConfig::checked(directory, self.disk_cache_size.map(|size| size.0));
            let help = "use options such as `--disk-cache /nvme/cache --disk-cache-size 100GiB`";
            config.disk_cache = checked.map_err(|why| Failure::usage(format!("cannot mount: {why}"), help))?;
        }
        Ok(config)
    }
}

fn memory(text: &str) -> Result<u64, String> {
    match text.parse()? {
        Size(..MEMORY_BYTES_MIN) => Err(format!("a mount needs at least {} of memory", Size(MEMORY_BYTES_MIN))),
        Size(bytes) => Ok(bytes),
    }
}
