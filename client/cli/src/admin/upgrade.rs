//! `gabion admin upgrade`: guides a rolling upgrade, and shows and raises the cluster's feature level.

mod next;
mod step;

use gabion_client::terminal::{Columns, Failure, or_dash, text};
use gabion_client::{MasterLevel, Programs, ServerProgram, UpgradeStatus};
use gabion_protocol::ErrorCode;
use gabion_protocol::hello::LEVEL_MAX;
use serde::Serialize;

use crate::args::upgrade as args;
use crate::context::Context;
use crate::print::print_record;
pub(crate) use next::next;

/// The commands that remove a chunkserver and a master.
const REMOVE: &str = "`gabion admin server remove` or `gabion admin raft remove`";

#[derive(Serialize)]
pub(super) struct UpgradeRecord {
    /// The cluster's feature level.
    level: u32,
    /// The highest level that any master knows.
    newest_level: u32,
    /// Whether `gabion admin upgrade finish --apply` would raise it now.
    can_finish: bool,
    masters: Vec<MasterRecord>,
    /// The chunkservers; none if all masters are too old to list them.
    servers: Vec<ServerRecord>,
}

#[derive(Serialize)]
struct MasterRecord {
    id: u64,
    #[serde(flatten)]
    readiness: Readiness,
}

#[derive(Serialize)]
struct ServerRecord {
    id: u32,
    name: String,
    #[serde(flatten)]
    readiness: Readiness,
}

/// Whether a master or chunkserver allows the level to rise.
#[derive(Serialize)]
struct Readiness {
    /// The highest level that it knows; `null` if the leader cannot tell.
    level: Option<u32>,
    /// `ready`, `old`, `silent`, or `unknown` if the leader is too old to tell.
    state: &'static str,
    /// Why it does not answer.
    error: Option<String>,
}

impl UpgradeRecord {
    fn new(status: &UpgradeStatus, servers: &[ServerProgram]) -> Self {
        let master = |master: &MasterLevel| MasterRecord {
            id: master.id.0,
            readiness: Readiness::of_master(master, status.newest),
        };
        let server = |server: &ServerProgram| ServerRecord {
            id: server.server.0,
            name: server.name.clone(),
            readiness: Readiness::of_server(server, status.newest),
        };
        let is_ready = status.in_the_way(status.newest).next().is_none()
            && servers.iter().all(|server| server.is_ready(status.newest));
        Self {
            level: status.level,
            newest_level: status.newest,
            can_finish: is_ready && status.level < status.newest,
            masters: status.masters.iter().map(master).collect(),
            servers: servers.iter().map(server).collect(),
        }
    }

    /// Returns all masters and chunkservers with their printable names.
    fn all(&self) -> impl Iterator<Item = (String, &Readiness)> {
        let masters = self.masters.iter();
        let masters = masters.map(|master| (format!("m{}", master.id), &master.readiness));
        let servers = self.servers.iter();
        masters.chain(servers.map(|server| (text::printable(&server.name).into_owned(), &server.readiness)))
    }

    /// Returns the names of the masters and chunkservers that keep the level from rising and for which `matches` holds.
    fn named(&self, matches: impl Fn(&Readiness) -> bool) -> Option<String> {
        let matching = self
            .all()
            .filter(|(_, readiness)| readiness.state != "ready" && matches(readiness));
        let names: Vec<_> = matching.map(|(name, _)| name).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Returns what has to be done before the level can rise.
    fn missing(&self) -> Vec<String> {
        let old = self.named(|server| server.state == "old");
        let old = old.map(|names| format!("install the newer release on {names}"));
        let silent = self.named(|server| server.error.is_some());
        let silent = silent.map(|names| {
            format!("bring {names} back online, or remove any server that is permanently gone ({REMOVE})")
        });
        old.into_iter().chain(silent).collect()
    }

    fn next(&self) -> String {
        let missing = self.missing();
        if !missing.is_empty() {
            return format!("next: {}", missing.join("; "));
        }
        if self.can_finish {
            return "next: run `gabion admin upgrade finish --apply`; until you do, you can roll servers back to the \
                    previous release"
                .to_owned();
        }
        if self.newest_level < LEVEL_MAX {
            return format!(
                "nothing to do until the masters run a newer release; this program supports feature level {LEVEL_MAX}"
            );
        }
        "nothing to do".to_owned()
    }
}

impl Readiness {
    fn of_master(master: &MasterLevel, newest: u32) -> Self {
        let state = if master.is_ready(newest) {
            "ready"
        } else if master.known.is_some_and(|known| known < newest) {
            "old"
        } else if master.silent.is_some() {
            "silent"
        } else {
            "unknown"
        };
        Self {
            level: master.known,
            state,
            error: master.silent.clone(),
        }
    }

    fn of_server(server: &ServerProgram, newest: u32) -> Self {
        let state = if server.is_ready(newest) {
            "ready"
        } else if server.is_too_old(newest) {
            "old"
        } else if server.is_silent {
            "silent"
        } else {
            "unknown"
        };
        Self {
            level: server.program.as_ref().map(|program| program.level),
            state,
            error: server.is_silent.then(|| "no heartbeats".to_owned()),
        }
    }

    /// Returns why the server `name` keeps the level from rising.
    fn why(&self, name: &str) -> String {
        match (self.level, &self.error) {
            (Some(level), None) if self.state == "old" => format!("{name} only supports feature levels up to {level}"),
            (_, Some(error)) => format!("{name} is not responding ({error})"),
            (_, None) => format!("the leader cannot determine which feature level {name} supports"),
        }
    }

    /// Returns the state as the table shows it.
    fn describe(&self) -> String {
        match &self.error {
            Some(why) => format!("{}: {}", self.state, text::printable(why)),
            None => self.state.to_owned(),
        }
    }
}

pub(super) async fn record(context: &Context) -> Result<UpgradeRecord, Failure> {
    let status = context.operator.upgrade_status().await?;
    let servers = match context.operator.programs().await {
        Ok(programs) => chunkservers(programs),
        // The masters are too old to tell.
        Err(error) if error.code() == ErrorCode::Protocol => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    Ok(UpgradeRecord::new(&status, &servers))
}

/// Returns the chunkservers of `programs`. While the leader is old, a follower answers, and it may have just started. If it has not
/// heard from a chunkserver yet, that does not mean that the server is silent.
fn chunkservers(programs: Programs) -> Vec<ServerProgram> {
    let mut servers = programs.servers;
    for server in &mut servers {
        server.is_silent &= programs.is_from_leader || server.program.is_some();
    }
    servers
}

pub(crate) async fn status(context: &Context, arguments: args::UpgradeStatus) -> Result<(), Failure> {
    let record = record(context).await?;
    print_record(arguments.printing.output, &record, &|output| {
        output.bytes(render(&record).as_bytes())
    })?;
    context.say(&record.next());
    Ok(())
}

fn render(record: &UpgradeRecord) -> String {
    let masters = Columns::of(&record.masters)
        .words("master", |master| format!("m{}", master.id))
        .numbers("knows level", |master| or_dash(master.readiness.level))
        .words("state", |master| master.readiness.describe())
        .table();
    let servers = Columns::of(&record.servers)
        .names("server", |server| &server.name)
        .numbers("knows level", |server| or_dash(server.readiness.level))
        .words("state", |server| server.readiness.describe())
        .table();
    let head = format!(
        "feature level {}, highest supported {}",
        record.level, record.newest_level
    );
    if record.servers.is_empty() {
        return format!("{head}\n\n{masters}");
    }
    format!("{head}\n\n{masters}\n{servers}")
}

pub(crate) async fn finish(context: &Context, arguments: args::UpgradeFinish) -> Result<(), Failure> {
    let mut record = record(context).await?;
    let (level, newest) = (record.level, record.newest_level);
    if level >= newest {
        context.say(&format!(
            "nothing to do: the cluster is at feature level {level}, and no master supports a higher one"
        ));
    } else if !record.can_finish {
        let why = record.all().filter(|(_, readiness)| readiness.state != "ready");
        let why: Vec<_> = why.map(|(name, readiness)| readiness.why(&name)).collect();
        let why = why.join("; ");
        let message = format!("cannot raise the feature level from {level} to {newest}: {why}");
        return Err(Failure::code(ErrorCode::Conflict, message, record.missing().join("; ")));
    } else {
        context.say(&format!(
            "plan: permanently raise the cluster's feature level from {level} to {newest}; afterwards, no server can \
             run the previous release"
        ));
        if arguments.apply {
            context.operator.finish_upgrade(newest).await?;
            record = self::record(context).await?;
            context.say(&format!("the cluster is now at feature level {}", record.level));
        } else {
            context.not_applied()?;
        }
    }
    print_record(arguments.printing.output, &record, &|_| Ok(()))
}

#[cfg(test)]
mod tests {
    use gabion_client::Program;
    use gabion_protocol::{MasterId, ServerId};

    use super::*;

    fn record(level: u32, masters: &[(Option<u32>, Option<&str>)]) -> UpgradeRecord {
        let masters = (1..).zip(masters).map(|(id, (known, silent))| MasterLevel {
            id: MasterId(id),
            known: *known,
            silent: silent.map(str::to_owned),
        });
        UpgradeRecord::new(
            &UpgradeStatus {
                level,
                newest: 2,
                masters: masters.collect(),
            },
            &[],
        )
    }

    #[test]
    fn the_status_is_pinned() {
        let mixed = record(
            1,
            &[
                (Some(2), None),
                (Some(1), None),
                (None, Some("refused")),
                (Some(2), Some("gone")),
            ],
        );
        let expected = "\
feature level 1, highest supported 2

MASTER  KNOWS LEVEL  STATE
m1                2  ready
m2                1  old
m3                -  silent: refused
m4                2  silent: gone
";
        assert_eq!(render(&mixed), expected);
        assert_eq!(
            mixed.next(),
            format!(
                "next: install the newer release on m2; bring m3, m4 back online, or remove any server that is \
                 permanently gone ({REMOVE})"
            )
        );
        let expected = r#"{"level":1,"newest_level":2,"can_finish":false,"masters":[{"id":1,"level":2,"state":"ready","error":null},{"id":2,"level":1,"state":"old","error":null},{"id":3,"level":null,"state":"silent","error":"refused"},{"id":4,"level":2,"state":"silent","error":"gone"}],"servers":[]}"#;
        assert_eq!(serde_json::to_string(&mixed).unwrap(), expected);
    }

    #[test]
    fn chunkservers_count_from_level_three_on() {
        let server = |id, level: Option<u32>, is_silent| ServerProgram {
            server: ServerId(id),
            name: format!("c{id}"),
            program: level.map(Program::from_level),
            is_silent,
        };
        let servers = [
            server(1, Some(3), false),
            server(2, Some(1), false),
            server(3, None, true),
        ];
        let rising_to = |newest, servers: &[ServerProgram]| {
            let masters = vec![MasterLevel {
                id: MasterId(1),
                known: Some(newest),
                silent: None,
            }];
            UpgradeRecord::new(
                &UpgradeStatus {
                    level: 1,
                    newest,
                    masters,
                },
                servers,
            )
        };
        assert!(rising_to(2, &servers).can_finish);
        assert!(rising_to(3, &servers[..1]).can_finish);
        let mixed = rising_to(3, &servers);
        assert!(!mixed.can_finish);
        let expected = "
SERVER  KNOWS LEVEL  STATE
c1                3  ready
c2                1  old
c3                -  silent: no heartbeats
";
        assert!(render(&mixed).ends_with(expected), "{}", render(&mixed));
        assert!(
            mixed
                .next()
                .starts_with("next: install the newer release on c2; bring c3 back")
        );
    }

    #[test]
    fn only_the_leader_calls_a_chunkserver_silent_that_it_has_never_heard_from() {
        let state = |is_from_leader| {
            let servers = chunkservers(Programs {
                is_from_leader,
                masters: Vec::new(),
                servers: vec![ServerProgram {
                    server: ServerId(1),
                    name: "c1".to_owned(),
                    program: None,
                    is_silent: true,
                }],
            });
            Readiness::of_server(&servers[0], 3).describe()
        };
        assert_eq!([true, false].map(state), ["silent: no heartbeats", "unknown"]);
    }

    #[test]
    fn the_next_step_follows_from_the_masters() {
        let ready = [(Some(2), None); 3];
        assert!(record(1, &ready).next().contains("upgrade finish --apply"));
        assert!(
            record(2, &ready)
                .next()
                .contains("until the masters run a newer release")
        );
        // A leader of the first release knows of itself alone, and another one leads while it is exchanged.
        let first = record(1, &[(Some(1), None), (None, None)]);
        assert_eq!(first.next(), "next: install the newer release on m1");
        assert_eq!((first.masters[1].readiness.state, first.can_finish), ("unknown", false));
        // An older program was started after the level had risen: it has stopped.
        let back = record(2, &[(Some(2), None), (Some(1), Some("refused"))]);
        assert!(back.next().contains("newer release on m2"), "{}", back.next());
    }
}
