//! The subcommand `gabion-master cluster`: writes the keys and settings for the machines of a cluster, and the scripts that
//! install them. It works on local files alone; no server needs to run.

mod directory;
mod host;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use clap::{Args, Subcommand, value_parser};
use gabion_protocol::limits::{REPLICAS_DEFAULT, REPLICAS_MAX};
use gabion_protocol::setup::{
    CHUNKSERVER_PORTS, CLIENT_PORTS, MasterAddresses, RAFT_PORTS, shell_word, why_not_one_directory,
};
use gabion_protocol::text::count;
use gabion_protocol::{ErrorCode, WireError};

use directory::{Chunkserver, Directory};
use host::Host;

/// The most masters that a chunkserver's settings may name.
const MASTERS_MAX: usize = 32;
/// The systemd units hide these directories from the servers, make them read-only, or empty them at each stop.
const UNUSABLE_DIRS: [&str; 7] = ["/boot", "/etc", "/home", "/root", "/tmp", "/usr", "/var/tmp"];

/// What to set up.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Generate the keys and configuration files for a new cluster, and a script that installs them.
    New(New),
    /// Generate the keys and configuration files for additional chunkservers.
    Add(Add),
}

#[derive(Debug, Clone, Args)]
#[command(after_help = "\
A machine can run both a master and a chunkserver. This command starts no servers and never overwrites a file.

Example:
  gabion-master cluster new --out cluster --masters a.example.net,b.example.net,c.example.net \\
      --chunkservers a.example.net,b.example.net,c.example.net --disks /disk1/gabion,/disk2/gabion")]
pub(crate) struct New {
    /// The directory to create. It will contain the root key, so keep it private.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// The host names or IP addresses of the machines that will run a master. Most clusters have three.
    #[arg(long, value_name = "HOST,…", required = true, num_args = 1..)]
    masters: Vec<String>,
    #[command(flatten)]
    chunkservers: Chunkservers,
    /// The number of replicas for new files [default: 3, or the number of chunkservers if that is lower].
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=i64::from(REPLICAS_MAX)))]
    replicas: Option<u16>,
    /// The base for all port numbers. Masters listen on PORT+1 and PORT+101, and chunkservers on PORT+201.
    #[arg(long, value_name = "PORT", default_value_t = 7000, value_parser = value_parser!(u16).range(1024..=65_000))]
    base_port: u16,
}

#[derive(Debug, Clone, Args)]
#[command(after_help = "\
Example:
  gabion-master cluster add --dir cluster --chunkservers d.example.net --disks /disk1/gabion")]
pub(crate) struct Add {
    /// The directory that `cluster new` created.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    chunkservers: Chunkservers,
    /// Give machines that already have a chunkserver a new name and key. Use this after a chunkserver was removed from
    /// the cluster, or its key was revoked.
    #[arg(long)]
    replace: bool,
}

#[derive(Debug, Clone, Args)]
struct Chunkservers {
    /// The machines that will run a chunkserver. Use HOST=RACK to spread replicas across racks.
    #[arg(long = "chunkservers", value_name = "HOST[=RACK],…", required = true, num_args = 1..)]
    machines: Vec<String>,
    /// The data directories on each of these chunkservers, one per disk.
    #[arg(long, value_name = "DIR,…", num_args = 1.., default_value = "/var/lib/gabion-chunkserver")]
    disks: Vec<String>,
    /// Listen on IPv6 as well as IPv4. Use this if the machines' names resolve to IPv6 addresses.
    #[arg(long)]
    ipv6: bool,
}

/// Executes `command`, and returns what to tell the operator: what was written, and what to type next.
///
/// # Errors
/// [`ErrorCode::InvalidArgument`] if the arguments describe no working cluster, and [`ErrorCode::Exists`] if a file would be
/// replaced. Nothing was written in both cases. Other errors name the file that cannot be read or written.
pub(crate) fn run(command: &ClusterCommand) -> Result<String, WireError> {
    match command {
        ClusterCommand::New(arguments) => new(arguments),
        ClusterCommand::Add(arguments) => add(arguments),
    }
}

fn new(arguments: &New) -> Result<String, WireError> {
    let masters: Vec<_> = items(&arguments.masters).map(Host::parse).collect::<Result<_, _>>()?;
    check_distinct("--masters", masters.iter())?;
    if masters.len() > MASTERS_MAX {
        return Err(invalid(
            format!("--masters lists more than {MASTERS_MAX} machines"),
            "list fewer machines; most clusters have three or five masters",
        ));
    }
    let port = |distance| arguments.base_port + distance + 1;
    let chunkservers = arguments.chunkservers.parse(port(CHUNKSERVER_PORTS))?;
    check_reachable(masters.iter().chain(chunkservers.iter().map(|server| &server.host)))?;
    check_racks(chunkservers.iter().map(|server| server.rack.is_some()))?;
    let most = u16::try_from(chunkservers.len()).unwrap_or(u16::MAX);
    let replicas = arguments.replicas.unwrap_or_else(|| most.min(REPLICAS_DEFAULT.into()));
    if replicas > most {
        return Err(invalid(
            format!("--replicas {replicas} needs {replicas} chunkservers, but --chunkservers lists only {most}"),
            "list more chunkservers, or lower --replicas",
        ));
    }

    let addresses = |host: &Host| MasterAddresses {
        raft: host.address(port(RAFT_PORTS)),
        client: host.address(port(CLIENT_PORTS)),
    };
    let members: Vec<_> = masters.iter().map(addresses).collect();
    let mut directory = Directory::create(&arguments.out, &members)?;
    for (id, host) in (1..).zip(&masters) {
        let listen = addresses(&host.to_bind(arguments.chunkservers.ipv6));
        directory.add_master(host, id, &listen, &members, replicas)?;
    }
    let mut machines: Vec<_> = (1..).zip(&masters).map(|(id, host)| (host, format!("m{id}"))).collect();
    for server in &chunkservers {
        machines.push((&server.host, directory.add_chunkserver(server)?));
    }
    directory.finish()?;

    let out = arguments.out.as_path();
    let mut text = describe(out, &machines);
    if masters.len() < 3 {
        text += "warning: with fewer than three masters, the cluster stops whenever one of them is down\n";
    }
    if replicas == 1 {
        text += "warning: with one replica, files are lost when a disk fails\n";
    }
    Ok(format!(
        "{text}\n\
         next, install Gabion on these machines. Then run this script, which copies the files and starts the \
         servers over ssh:\n    {}\n\
         then configure your own client, and check the cluster's health:\n    \
         mkdir -p ~/.config/gabion\n    cp -ip {}/* ~/.config/gabion\n    gabion admin health --wait 1m\n\
         keep a copy of {} in a safe place: you cannot restore a backup without it",
        word(out, directory::DEPLOY),
        word(out, directory::OPERATOR),
        word(out, directory::ROOT_KEY),
    ))
}

fn add(arguments: &Add) -> Result<String, WireError> {
    let mut directory = Directory::open(&arguments.dir)?;
    let (master, client_port) = directory.first_master()?;
    let port = client_port.saturating_add(CHUNKSERVER_PORTS - CLIENT_PORTS);
    let mut wanted = arguments.chunkservers.clone();
    wanted.ipv6 |= directory.uses_ipv6();
    let chunkservers = wanted.parse(port)?;
    check_reachable(chunkservers.iter().map(|server| &server.host).chain([&master]))?;
    let racks = chunkservers.iter().map(|server| server.rack.is_some());
    check_racks(racks.chain(directory.has_racks().then_some(true)))?;
    let mut advice = String::new();
    for Chunkserver { host, .. } in &chunkservers {
        if arguments.replace
            && let Some(former) = directory.set_aside(host)?
        {
            advice += &format!(
                "before you deploy to {host}, stop {former} there, and delete chunkserver.key and chunkserver.toml from \
                 /etc/gabion; if {former} was removed from the cluster, also empty its data directories\n"
            );
        }
        directory.check_no_chunkserver(host)?;
    }
    let (mut machines, mut deploy) = (Vec::new(), word(&arguments.dir, directory::DEPLOY));
    for server in &chunkservers {
        machines.push((&server.host, directory.add_chunkserver(server)?));
        deploy += &format!(" {}", server.host);
    }
    Ok(format!(
        "{}{advice}\nnext, install Gabion on these machines. Then run this script, which copies the files and starts the \
         servers over ssh:\n    {deploy}",
        describe(&arguments.dir, &machines)
    ))
}

impl Chunkservers {
    /// Returns the chunkservers, each of which listens on `port`.
    fn parse(&self, port: u16) -> Result<Vec<Chunkserver>, WireError> {
        let disks = parse_disks(&self.disks)?;
        let parse = |item: &str| {
            let (host, rack) = item.split_once('=').unwrap_or((item, ""));
            let host = Host::parse(host)?;
            if rack.contains(['=', ';', '\t', '#', '{', '}']) {
                return Err(invalid(
                    format!("--chunkservers lists {item:?}, which is not a single machine with its rack"),
                    "put commas between the machines, for example a.example.net=rack1,b.example.net=rack2",
                ));
            }
            Ok(Chunkserver {
                listen: host.to_bind(self.ipv6).address(port),
                advertise: host.address(port),
                host,
                rack: Some(rack.trim().to_owned()).filter(|rack| !rack.is_empty()),
                disks: disks.clone(),
            })
        };
        let servers: Vec<_> = items(&self.machines).map(parse).collect::<Result<_, WireError>>()?;
        check_distinct("--chunkservers", servers.iter().map(|server| &server.host))?;
        Ok(servers)
    }
}

/// Returns the items of lists that are separated by commas or line ends, as `"$(cat hosts)"` yields them.
fn items(lists: &[String]) -> impl Iterator<Item = &str> {
    let items = lists.iter().flat_map(|list| list.split([',', '\n', '\r']));
    let items = items.map(|item| item.trim_start_matches('\u{feff}').trim());
    items.filter(|item| !item.is_empty())
}

fn parse_disks(lists: &[String]) -> Result<Vec<PathBuf>, WireError> {
    let mut disks: Vec<PathBuf> = Vec::new();
    for text in items(lists) {
        let disk: PathBuf = Path::new(text).components().collect();
        let problem = if !disk.is_absolute() || disk.components().any(|part| part == Component::ParentDir) {
            "is a relative path or contains `..`".to_owned()
        } else if text.contains(|char: char| char.is_control() || "\"\\".contains(char)) {
            // install.sh reads the directories from the settings, and does not know TOML's escapes.
            "contains a double quote, a backslash or a control character".to_owned()
        } else if let Some(why) = why_not_one_directory(text) {
            why.to_owned()
        } else if let Some(dir) = UNUSABLE_DIRS.iter().find(|dir| disk.starts_with(dir)) {
            format!("is under {dir}, where the systemd unit does not allow the chunkserver to store data")
        } else {
            let master = PathBuf::from(directory::MASTER_DIR);
            let overlaps = |other: &&PathBuf| other.starts_with(&disk) || disk.starts_with(other);
            let other = disks.iter().chain([&master]).find(overlaps);
            let Some(other) = other else {
                disks.push(disk);
                continue;
            };
            format!("overlaps with {}", other.display())
        };
        return Err(invalid(
            format!("--disks lists {text:?}, which {problem}"),
            "list one directory per disk, with commas between them, for example /disk1/gabion,/disk2/gabion",
        ));
    }
    if disks.is_empty() {
        return Err(invalid("--disks is empty", "list one directory per disk"));
    }
    Ok(disks)
}

/// Checks that `option` names at least one machine, and none twice.
fn check_distinct<'a>(option: &str, mut hosts: impl Iterator<Item = &'a Host>) -> Result<(), WireError> {
    let mut seen = BTreeSet::new();
    if let Some(host) = hosts.find(|host| !seen.insert(*host)) {
        return Err(invalid(
            format!("{option} lists {host} twice"),
            "list each machine once; to run a whole cluster on one machine, use gabion-local",
        ));
    }
    if seen.is_empty() {
        return Err(invalid(format!("{option} is empty"), "list at least one machine"));
    }
    Ok(())
}

fn check_reachable<'a>(hosts: impl Iterator<Item = &'a Host>) -> Result<(), WireError> {
    let (local, remote): (Vec<_>, Vec<_>) = hosts.partition(|host| host.is_loopback());
    match (local.first(), remote.first()) {
        (Some(local), Some(remote)) => Err(invalid(
            format!("{remote} cannot reach {local}, which is a loopback address"),
            "use host names or addresses that the other machines can reach",
        )),
        _ => Ok(()),
    }
}

/// Checks that all chunkservers have a rack or none has. Those without one would count as one more rack.
fn check_racks(has_rack: impl Iterator<Item = bool>) -> Result<(), WireError> {
    if has_rack.collect::<BTreeSet<_>>().len() > 1 {
        return Err(invalid(
            "some chunkservers have a rack and others do not",
            "specify every chunkserver as HOST=RACK",
        ));
    }
    Ok(())
}

/// Lists the servers of each machine, one machine on each line.
fn describe(dir: &Path, servers: &[(&Host, String)]) -> String {
    let mut machines = indexmap::IndexMap::<_, Vec<&str>>::new();
    for (host, server) in servers {
        machines.entry(host.to_string()).or_default().push(server);
    }
    let width = machines.keys().map(String::len).max().unwrap_or(0);
    let number = count(machines.len() as u64, "machine");
    let mut text = format!("wrote the keys and settings for {number} to {}:\n", dir.display());
    for (host, servers) in machines {
        text += &format!("    {host:width$}  {}\n", servers.join(", "));
    }
    text
}

/// Returns the path of `name` in `dir` as a word of a shell command.
fn word(dir: &Path, name: &str) -> String {
    shell_word(&dir.join(name).to_string_lossy())
}

fn invalid(message: impl Into<String>, help: &str) -> WireError {
    WireError::new(ErrorCode::InvalidArgument, message.into()).help(help)
}
