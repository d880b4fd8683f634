//! `gabion admin upgrade`: guides a rolling upgrade, and shows and raises the cluster's feature level.

use std::time::Duration;

use gabion_client::terminal::{Columns, Failure, or_dash, text};
use gabion_guides::upgrade::{self, Readiness, State, Status};

use crate::admin::next_step;
use crate::args::Printing;
use crate::args::admin::access::Applying;
use crate::args::admin::upgrade as args;
use crate::context::Context;
use crate::print::{print_json, print_text};

pub(crate) async fn next(context: &Context, arguments: args::UpgradeNext) -> Result<(), Failure> {
    let wait = arguments.wait.map_or(Duration::ZERO, |wait| wait.0);
    let step = context
        .stop
        .until_cancelled(upgrade::next(&context.operator, wait))
        .await?;
    next_step::print(context, arguments.printing.output, step)
}

pub(crate) async fn record(context: &Context) -> Result<Status, Failure> {
    Ok(upgrade::status(&context.operator).await?)
}

pub(crate) async fn status(context: &Context, printing: Printing) -> Result<(), Failure> {
    let record = record(context).await?;
    print_text(printing.output, &record, &render(&record))?;
    context.say(&record.advice());
    Ok(())
}

fn render(record: &Status) -> String {
    let table = |heading, servers: &[Readiness]| {
        Columns::of(servers)
            .words(heading, Readiness::label)
            .numbers("knows level", |server| or_dash(server.level))
            .words("state", describe)
            .table()
    };
    let (masters, servers) = (table("master", &record.masters), table("server", &record.servers));
    let head = format!(
        "feature level {}, highest supported {}",
        record.level, record.newest_level
    );
    if record.servers.is_empty() {
        return format!("{head}\n\n{masters}");
    }
    format!("{head}\n\n{masters}\n{servers}")
}

fn describe(readiness: &Readiness) -> String {
    let state = match readiness.state {
        State::Ready => "ready",
        State::Old => "old",
        State::Silent => "silent",
        State::Unknown => "unknown",
    };
    match &readiness.error {
        Some(why) => format!("{state}: {}", text::printable(why)),
        None => state.to_owned(),
    }
}

pub(crate) async fn finish(context: &Context, arguments: Applying) -> Result<(), Failure> {
    let mut record = upgrade::plan_finish(&context.operator).await?;
    let (level, newest) = (record.level, record.newest_level);
    if level >= newest {
        context.say(&format!(
            "nothing to do: the upgrade is complete, and the cluster is at feature level {level}"
        ));
    } else {
        context.say(&format!(
            "plan: permanently raise the cluster's feature level from {level} to {newest}; afterwards, no server can \
             run the previous release"
        ));
        context.say(
            "upgrade all S3 gateways first: an older one would refuse all signed requests, and the masters cannot \
             recognise one that has been idle",
        );
        if arguments.apply {
            context.operator.finish_upgrade(newest).await?;
            record = self::record(context).await?;
            context.say(&format!("the cluster is now at feature level {}", record.level));
        } else {
            context.not_applied()?;
        }
    }
    print_json(arguments.printing.output, &record)
}

#[cfg(test)]
mod tests {
    use gabion_protocol::messages::master::{MasterLevel, Program, ServerProgram, UpgradeStatus};
    use gabion_protocol::{MasterId, ServerId};

    use super::*;

    fn record(level: u32, masters: &[(Option<u32>, Option<&str>)]) -> Status {
        let masters = (1..).zip(masters).map(|(id, (known, silent))| MasterLevel {
            id: MasterId(id),
            known: *known,
            silent: silent.map(str::to_owned),
        });
        Status::new(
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
            mixed.advice(),
            "next: install the newer release on m2; bring m3, m4 back online, or remove any server that is permanently \
             gone (`gabion admin server remove` or `gabion admin raft remove`)"
        );
        let expected = r#"{"level":1,"newest_level":2,"can_finish":false,"masters":[{"id":1,"level":2,"state":"ready","error":null},{"id":2,"level":1,"state":"old","error":null},{"id":3,"level":null,"state":"silent","error":"refused"},{"id":4,"level":2,"state":"silent","error":"gone"}],"servers":[]}"#;
        assert_eq!(serde_json::to_string(&mixed).unwrap(), expected);
    }

    #[test]
    fn an_old_or_silent_chunkserver_prevents_finishing() {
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
            Status::new(
                &UpgradeStatus {
                    level: 1,
                    newest,
                    masters,
                },
                servers,
            )
        };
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
                .advice()
                .starts_with("next: install the newer release on c2; bring c3 back")
        );
    }

    #[test]
    fn the_next_step_follows_from_the_masters() {
        let ready = [(Some(2), None); 3];
        assert!(record(1, &ready).advice().contains("upgrade finish --apply"));
        assert!(
            record(2, &ready)
                .advice()
                .contains("until the masters run a newer release")
        );
        // A leader of the first release knows of itself alone, and another one leads while it is exchanged.
        let first = record(1, &[(Some(1), None), (None, None)]);
        assert_eq!(first.advice(), "next: install the newer release on m1");
        assert_eq!((first.masters[1].state, first.can_finish), (State::Unknown, false));
        // An older program was started after the level had risen: it has stopped.
        let back = record(2, &[(Some(2), None), (Some(1), Some("refused"))]);
        assert!(back.advice().contains("newer release on m2"), "{}", back.advice());
    }
}
