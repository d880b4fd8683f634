//! `gabion-master restore`: makes a master's directory from which a cluster of one master starts, in a new timeline.

use std::net::{TcpStream, ToSocketAddrs as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use gabion_protocol::config::Override;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::{ClusterId, Timeline};
use gabion_protocol::keys::{FIRST_ROOT, Identity, Role, RootKey, hex};
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::mirrors::MirrorRole;
use gabion_protocol::process::wall_ms;
use gabion_protocol::text::{count, printable, size};
use gabion_protocol::{mounts, output};

use super::access::{AccessPlan, describe_restored};
use super::error::Failed;
use super::source::{Kind, Source};
use crate::config::{self, Config};
use crate::first_commands;
use gabion_raft::MasterNode;
use gabion_raft::restart::{Locked, Staged, Survivor};
use gabion_raft::root_keys::{RootsError, store_oldest, stored_oldest};
use gabion_raft::store::memory::{Memory, MemoryLimits};
use gabion_state::events::HealthChange;
use gabion_state::events::note;
use gabion_state::recovery::RecoveryStep;
use gabion_state::{Command, mirrors, read};

/// How long another master may take to accept a connection before it counts as stopped.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

const EXAMPLES: &str = "\
Stop all masters first, and run the command as the user that the master runs as. Without --apply, the command only
checks the source and shows what it would do. The current contents of the master's directory are kept in a subdirectory.

Examples:
  gabion-master restore --config master.toml --from /var/lib/gabion-master --apply
  gabion-master restore --config master.toml --from /var/backups/gabion --apply
  gabion-master restore --config master.toml --from /var/backups/gabion --number 12";

/// The arguments of `gabion-master restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct RestoreArguments {
    /// The configuration file of the master that will run with the restored metadata.
    #[arg(long, env = config::FILE_VARIABLE)]
    pub(crate) config: Option<PathBuf>,
    /// Override a setting, for example dir=/var/lib/gabion-master. You can repeat this option.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = Override::from_flag)]
    pub(crate) set: Vec<Override>,
    /// The source: a backup directory, or the directory of a surviving master (which can be this master).
    #[arg(long, value_name = "DIR", required_unless_present = "empty")]
    from: Option<PathBuf>,
    /// The number of the backup to restore [default: the newest].
    #[arg(long, value_name = "N", conflicts_with = "empty")]
    number: Option<u64>,
    /// Start with an empty namespace. Use this if no master and no backup is left, then salvage the files.
    #[arg(long, conflicts_with = "from")]
    empty: bool,
    /// Give this restore a timeline number higher than N. Timeline numbers come from the clock, and tell the
    /// chunkservers which restore is the newest. You only need this option if a clock was wrong: take N from the
    /// warning of an earlier restore, or from the MASTERS_BEHIND finding in `gabion admin health`.
    #[arg(long, value_name = "N")]
    after_timeline: Option<u32>,
    /// Restore even if a process is listening on another master's address.
    #[arg(long)]
    force: bool,
    /// Do not suspend the client keys, and do not require TLS. Use this only if you know that no access was closed
    /// after the source's last change.
    #[arg(long)]
    keep_access: bool,
    /// Keep accepting the root key in previous_key_file. Use this only if the masters were lost during a rotation of the
    /// root key, before you had retired the old one.
    #[arg(long)]
    unfinished_rotation: bool,
    /// Perform the restore. Without this option, the command only shows the plan.
    #[arg(long)]
    apply: bool,
}

/// Runs the command.
///
/// # Errors
/// If the source is unusable, a safety check fails, or the directory cannot be written.
pub fn run(arguments: &RestoreArguments, config: &Config) -> Result<(), WireError> {
    restore(arguments, config).map_err(|Failed(mut error)| {
        error.message = format!("cannot restore: {}", error.message);
        error
    })
}

fn restore(arguments: &RestoreArguments, config: &Config) -> Result<(), Failed> {
    let keys = config.root_keys().map_err(|error| match error {
        RootsError::Current(_) => WireError::new(ErrorCode::WrongKey, error.to_string())
            .help("a restore needs the cluster's current root key, which backups do not contain"),
        _ => error.to_wire(error.to_string()),
    })?;
    let key = &keys.current;
    check_user(&config.dir)?;
    // Mounting the disk later would hide the restored state, and everything that the master has acknowledged since.
    mounts::require_mounted(&config.dir).map_err(|missing| {
        WireError::new(ErrorCode::InvalidArgument, missing.to_string())
            .help("mount the disk, then run the command again")
    })?;
    let memory = Memory::new(MemoryLimits::default());
    // Without --apply nothing is created, but a directory that exists is locked, so that a running master is noticed.
    let target = (arguments.apply || Survivor::is_at(&config.dir)).then(|| Locked::new(&config.dir));
    let target = target.transpose()?;
    let source = open_source(arguments, &config.dir, &memory)?;
    let (cluster, old_timeline) = source.origin.unwrap_or((key.cluster, Timeline::FIRST));
    if cluster != key.cluster {
        let message = format!(
            "the source belongs to cluster {cluster}, but the root key belongs to cluster {}",
            key.cluster
        );
        let error = WireError::new(ErrorCode::WrongCluster, message);
        return Err(error
            .help("set key_file to the current root key of the cluster that you are restoring")
            .into());
    }
    if target
        .as_ref()
        .is_some_and(|target| target.is_of_another_cluster(cluster))
    {
        let message = format!(
            "{} belongs to a master of another cluster and does not match the root key",
            config.dir.display()
        );
        let error = WireError::new(ErrorCode::WrongCluster, message);
        return Err(error.help("check the `dir` and `key_file` settings").into());
    }
    // A backup may be older than a retirement, which must not be undone. A root key that is not configured is retired too.
    let recorded_root = source.oldest_root.max(stored_oldest(&config.dir)?);
    let oldest_root = recorded_root.max(keys.oldest());
    keys.check_not_retired(oldest_root)
        .map_err(|error| error.to_wire(error.to_string()))?;
    if oldest_root < key.number && !arguments.unfinished_rotation {
        let message =
            format!("the source cannot show whether root key {oldest_root} was retired after its last change");
        let help = "if you have retired it, remove previous_key_file from the configuration; if the rotation was unfinished \
                    when the masters were lost, add --unfinished-rotation";
        return Err(WireError::new(ErrorCode::Conflict, message)
            .why("the restore would make the keys from a retired root key valid again")
            .help(help)
            .into());
    }
    if !arguments.force {
        check_others_are_stopped(config, &source)?;
    }
    let after = old_timeline.max(Timeline(arguments.after_timeline.unwrap_or(0)));
    let after = after.max(target.as_ref().map_or(Timeline::FIRST, Locked::timeline));
    // An interrupted restore may have begun a timeline in this very second.
    while Timeline::FIRST.next_at(wall_ms()) == after && Timeline::FIRST.next_at(wall_ms() + 1000) != after {
        std::thread::sleep(Duration::from_millis(50));
    }
    let timeline = after.next_at(wall_ms());
    if timeline == after.next_at(0) {
        output::note(format_args!(
            "Warning: this machine's clock may be wrong. Each restore gets a timeline number, which is normally \
             derived from the clock. The number must be higher than the previous one ({after}), but the current time \
             does not give a higher number. If the clock is wrong, correct it. Otherwise, pass --after-timeline \
             {timeline} if you later restore this cluster on another machine."
        ));
    }
    let aside = format!("before-restore-{timeline}");
    output::note(plan(config, &source, &aside));
    output::note(plan_for_roots(key, oldest_root, recorded_root));
    let access = AccessPlan {
        is_empty: matches!(source.kind, Kind::Empty),
        keeps_access: arguments.keep_access,
    };
    output::note(access.describe());
    let Some(target) = target.filter(|_| arguments.apply) else {
        output::note("Nothing has been changed. Run the same command with --apply to restore.");
        return Ok(());
    };

    let mut staged = source.stage(target, &memory)?;
    begin_timeline(&mut staged, config, (cluster, timeline), source.state_of_ms)?;
    let restored_access = describe_restored(staged.rows())?;
    let master = Identity {
        role: Role::Master,
        id: config.id.to_string(),
    };
    let closing = access.commands(staged.rows(), &master, wall_ms())?;
    apply_all(&mut staged, closing)?;
    cancel_drop_orders(&mut staged)?;
    retire_roots(&mut staged, oldest_root)?;
    let total = read::totals(staged.rows())?;
    let mirrors = mirrors::ends::all(staged.rows())?;
    drop(source);
    let node = MasterNode {
        raft_address: config.raft_address().to_owned(),
        client_address: config.client_address().to_owned(),
    };
    staged.install((cluster, timeline), (config.id, node), &aside)?;
    if oldest_root > FIRST_ROOT {
        store_oldest(&config.dir, oldest_root)?;
    }
    // Timelines count seconds, and the next restore must get a higher one even if it starts from the same source.
    while after.next_at(wall_ms()) == timeline && after.next_at(wall_ms() + 1000) != timeline {
        std::thread::sleep(Duration::from_millis(50));
    }
    if !access.is_empty {
        output::note(restored_access);
    }
    output::note(format_args!(
        "Restored {} ({}).\nNext, start this master and all chunkservers, and run: gabion admin restore status \
         --until-compared",
        count(total.files, "file"),
        size(total.bytes),
    ));
    for (_, mirror) in mirrors.iter().filter(|(_, mirror)| mirror.role == MirrorRole::Demoted) {
        output::note(format_args!(
            "The source of the mirror {0} is read-only, because the other site may have taken over. To check that and make it \
             writable, run: gabion mirror failback {0}",
            mirror.name
        ));
    }
    if !access.keeps_access {
        output::note("Clients cannot work until you have reviewed their access with: gabion admin key resume");
    }
    Ok(())
}

fn open_source(arguments: &RestoreArguments, own: &Path, memory: &Memory) -> Result<Source, Failed> {
    let Some(from) = &arguments.from else {
        return Ok(Source::empty());
    };
    let identify = |path: &Path| path.metadata().map(|found| (found.dev(), found.ino()));
    let found = identify(from).map_err(|error| {
        let message = format!("cannot read {}: {error}", from.display());
        WireError::new(ErrorCode::NotFound, message).help("set --from to a master's directory or to a backup directory")
    })?;
    match (Survivor::is_at(from), arguments.number) {
        (false, number) => Source::backup(from, number, memory),
        (true, None) => Source::survivor(from, identify(own).is_ok_and(|own| own == found), memory),
        (true, Some(_)) => {
            let message = format!(
                "--number selects a backup, but {} is a master's directory",
                from.display()
            );
            Err(WireError::new(ErrorCode::InvalidArgument, message)
                .help("omit --number")
                .into())
        }
    }
}

/// Refuses to run as another user than the owner of the master's directory, who could not read the new files.
fn check_user(directory: &Path) -> Result<(), WireError> {
    match directory.metadata() {
        Ok(found) if found.uid() != 0 && found.uid() != rustix::process::geteuid().as_raw() => {
            let message = format!("{} belongs to another user", directory.display());
            let help = format!(
                "run the command as that user: sudo -u '#{}' gabion-master restore …",
                found.uid()
            );
            Err(WireError::new(ErrorCode::InvalidArgument, message).help(help))
        }
        _ => Ok(()),
    }
}

/// Refuses to restore while another master seems to run. A restore replaces the cluster, and a master that is still there has newer
/// data than any backup.
fn check_others_are_stopped(config: &Config, source: &Source) -> Result<(), WireError> {
    let stored = source.members.iter().map(|(id, node)| (*id, &node.raft_address));
    let listed = config.members.iter().map(|member| (member.id, &member.raft));
    let others: std::collections::BTreeSet<_> = stored.chain(listed).collect();
    for (id, address) in others {
        let mut sockets = address.to_socket_addrs().into_iter().flatten();
        if sockets.any(|socket| TcpStream::connect_timeout(&socket, PROBE_TIMEOUT).is_ok()) {
            let message = format!("master {id} seems to be running at {}", printable(address));
            return Err(WireError::new(ErrorCode::Conflict, message)
                .why("a restore replaces all masters, and a surviving one may have newer data than this source")
                .help("stop all masters first; if another program listens at that address, add --force"));
        }
    }
    Ok(())
}

/// Says what the restore starts from, what it will do, and what may be lost.
fn plan(config: &Config, source: &Source, aside: &str) -> String {
    let time = source
        .state_of_ms
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    let time = time.map_or_else(
        || "an unknown time".to_owned(),
        |time| {
            time.to_zoned_datetime(jiff::tz::TimeZone::system())
                .strftime("%F %T%:z")
                .to_string()
        },
    );
    let mut lines = match &source.kind {
        Kind::Backup { number, manifest, .. } => vec![
            format!(
                "Backup {number} is intact. It was created at {time}, at log index {}.",
                manifest.source.index
            ),
            "All changes made after the backup are lost. Files written since then must be salvaged, and files deleted \
             since then will be listed as missing."
                .to_owned(),
        ],
        Kind::Survivor { survivor, end, .. } => {
            let master = survivor
                .id
                .map_or_else(|| "the master".to_owned(), |id| format!("master {id}"));
            let risk = match end.leader {
                _ if !survivor.has_log() => "Its log is missing, so all changes after that time are lost.",
                Some(leader) if Some(leader) == survivor.id => {
                    "This master was the leader. It may be missing the last few changes made before it stopped. If \
                     another master took over as leader, any changes made after that are also lost."
                }
                _ => {
                    "This master was not the leader. Any changes that the other masters acknowledged after that \
                    time are lost."
                }
            };
            vec![
                format!(
                    "The directory of {master} is intact. Its log ends in term {} at index {}, and its last change was \
                     made at {time}.",
                    end.last.0, end.last.1
                ),
                risk.to_owned(),
                "If several masters have survived, restore from the one with the highest term. If the terms are equal, \
                 choose the highest index."
                .to_owned(),
            ]
        }
        Kind::Empty => vec![
            "The cluster will start with no files. The file contents remain on the chunkservers, and you can salvage \
             them."
                .to_owned(),
        ],
    };
    lines.push(format!(
        "Master {} will be the only master, with raft address {} and client address {}. All other masters will be \
         rejected.",
        config.id,
        config.raft_address(),
        config.client_address()
    ));
    lines.push(format!(
        "The cluster will have feature level {} or higher, and every chunkserver must support its level.",
        gabion_protocol::hello::LEVEL_MIN
    ));
    if Survivor::is_at(&config.dir) {
        lines.push(format!(
            "The current state of this master will be kept in {}.",
            config.dir.join(aside).display()
        ));
    }
    lines.join("\n")
}

/// Says which root keys the restored cluster will accept: those from number `oldest` up to `key`. The source and the master's
/// directory know that those before `recorded` are retired.
fn plan_for_roots(key: &RootKey, oldest: u32, recorded: u32) -> String {
    let mut lines = vec![format!(
        "The master will use root key {} (fingerprint {}). If that is not the cluster's current root key, correct key_file \
         before you restore.",
        key.number,
        hex(&key.fingerprint())
    )];
    if oldest < key.number {
        lines.push(format!(
            "Keys from root key {oldest} will be accepted too, because of --unfinished-rotation."
        ));
    } else if oldest > recorded {
        lines.push(format!(
            "The restore permanently retires every earlier root key. If the rotation to root key {oldest} was unfinished \
             when the masters were lost, set previous_key_file and add --unfinished-rotation."
        ));
    }
    lines.join("\n")
}

/// Applies the commands that begin `timeline` to the restored rows.
fn begin_timeline(
    staged: &mut Staged,
    config: &Config,
    (cluster, timeline): (ClusterId, Timeline),
    state_of_ms: Option<i64>,
) -> Result<(), Failed> {
    let restored_ms = wall_ms();
    let first = first_commands::missing(config, cluster, staged.rows(), restored_ms)?;
    apply_all(staged, first)?;
    let event = note(
        "RESTORED",
        &format!("the cluster's metadata was restored on m{}", config.id),
        restored_ms,
    );
    let commands = [
        Command::Recovery(RecoveryStep::Restore {
            timeline,
            restored_ms,
            state_of_ms,
        }),
        Command::RecordEvent {
            event,
            change: HealthChange::Nothing,
        },
    ];
    apply_all(staged, commands)
}

fn apply_all(staged: &mut Staged, commands: impl IntoIterator<Item = Command>) -> Result<(), Failed> {
    for command in commands {
        staged.apply(&command.encode())?.into_wire(|| command.cannot())?;
    }
    Ok(())
}

/// Retires the root keys before `oldest` in the restored rows, unless they are retired already.
fn retire_roots(staged: &mut Staged, oldest: u32) -> Result<(), Failed> {
    let text = format!("the restore retired the root keys before number {oldest}");
    let event = note("OPERATOR_CHANGE", &text, wall_ms());
    apply_all(staged, [Command::RetireRoots { oldest, event }])
}

/// Deletes the rows of replicas that were ordered to be dropped. Masters that ran on an outdated state may have given those orders
/// in error. A replica that still exists is then adopted, salvaged, or removed when the restore is finished.
fn cancel_drop_orders(staged: &mut Staged) -> Result<(), Failed> {
    for (server, _) in read::servers(staged.rows())? {
        let mut after = None;
        loop {
            let done = read::drop_orders_in_turn(staged.rows(), server, after, BATCH_ROWS_MAX)?;
            let Some(last) = done.last() else { break };
            after = Some(*last);
            apply_all(staged, [Command::ReplicasDropped { server, done }])?;
        }
    }
    Ok(())
}
