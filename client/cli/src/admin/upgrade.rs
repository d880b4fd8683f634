//! `gabion admin upgrade`: shows and raises the cluster's feature level.

use gabion_client::terminal::{Columns, Failure, or_dash, text};
use gabion_client::{MasterLevel, UpgradeStatus};
use gabion_protocol::ErrorCode;
use serde::Serialize;

use crate::args::upgrade as args;
use crate::context::Context;
use crate::print::print_record;

#[derive(Serialize)]
struct UpgradeRecord {
    /// The cluster's feature level.
    level: u32,
    /// The highest level that any master knows.
    newest_level: u32,
    /// Whether `gabion admin upgrade finish --apply` would raise it now.
    can_finish: bool,
    masters: Vec<MasterRecord>,
}

#[derive(Serialize)]
struct MasterRecord {
    id: u64,
    /// The highest level that it knows; `null` if the leader cannot tell.
    level: Option<u32>,
    /// `ready`, `old`, `silent`, or `unknown` if the leader is of the first release.
    state: &'static str,
    /// Why it does not answer.
    error: Option<String>,
}

impl UpgradeRecord {
    fn new(status: &UpgradeStatus) -> Self {
        let record = |master| MasterRecord::new(master, status.newest);
        let is_ready = status.in_the_way(status.newest).next().is_none();
        Self {
            level: status.level,
            newest_level: status.newest,
            can_finish: is_ready && status.level < status.newest,
            masters: status.masters.iter().map(record).collect(),
        }
    }

    /// Returns the names of the masters in this state.
    fn named(&self, state: &str) -> Option<String> {
        let masters = self.masters.iter().filter(|master| master.state == state);
        let names: Vec<_> = masters.map(|master| format!("m{}", master.id)).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Returns what has to be done before the level can rise.
    fn missing(&self) -> Vec<String> {
        let old = self.named("old");
        let old = old.map(|names| format!("install the newer release on {names}"));
        let silent = self.named("silent");
        let silent = silent.map(|names| format!("have {names} run and reach the leader"));
        old.into_iter().chain(silent).collect()
    }

    fn next(&self) -> String {
        let missing = self.missing();
        if !missing.is_empty() {
            return format!("next: {}", missing.join("; "));
        }
        if self.can_finish {
            return "next: gabion admin upgrade finish --apply; until then masters can go back to the release before"
                .to_owned();
        }
        "nothing is to be done".to_owned()
    }
}

impl MasterRecord {
    fn new(master: &MasterLevel, newest: u32) -> Self {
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
            id: master.id.0,
            level: master.known,
            state,
            error: master.silent.clone(),
        }
    }

    /// Returns why this master keeps the level from rising.
    fn why(&self) -> String {
        let id = self.id;
        match (self.level, &self.error) {
            (Some(level), _) if self.state == "old" => format!("m{id} knows level {level} at most"),
            (_, Some(error)) => format!("m{id} does not answer ({error})"),
            (_, None) => format!("the leader cannot tell what m{id} knows"),
        }
    }
}

pub(crate) async fn status(context: &Context, arguments: args::UpgradeStatus) -> Result<(), Failure> {
    let record = UpgradeRecord::new(&context.operator.upgrade_status().await?);
    print_record(arguments.printing.output, &record, &|output| {
        output.bytes(render(&record).as_bytes())
    })?;
    context.say(&record.next());
    Ok(())
}

fn render(record: &UpgradeRecord) -> String {
    let table = Columns::of(&record.masters)
        .words("master", |master| format!("m{}", master.id))
        .numbers("knows level", |master| or_dash(master.level))
        .words("state", |master| match &master.error {
            Some(why) => format!("{}: {}", master.state, text::printable(why)),
            None => master.state.to_owned(),
        })
        .table();
    format!(
        "feature level {}, highest known {}\n\n{table}",
        record.level, record.newest_level
    )
}

pub(crate) async fn finish(context: &Context, arguments: args::UpgradeFinish) -> Result<(), Failure> {
    let mut record = UpgradeRecord::new(&context.operator.upgrade_status().await?);
    let (level, newest) = (record.level, record.newest_level);
    if level >= newest {
        context.say(&format!(
            "nothing is to be done: the cluster has feature level {level}, and no master knows more"
        ));
    } else if !record.can_finish {
        let why = record.masters.iter().filter(|master| master.state != "ready");
        let why = why.map(MasterRecord::why).collect::<Vec<_>>().join("; ");
        let message = format!("cannot raise the feature level from {level} to {newest}: {why}");
        return Err(Failure::code(ErrorCode::Conflict, message, record.missing().join("; ")));
    } else {
        context.say(&format!(
            "plan: the cluster's feature level rises from {level} to {newest}, for good: no master can run the release before \
             any more"
        ));
        if arguments.apply {
            context.operator.finish_upgrade(newest).await?;
            record = UpgradeRecord::new(&context.operator.upgrade_status().await?);
            context.say(&format!("the cluster has feature level {}", record.level));
        } else {
            context.not_applied()?;
        }
    }
    print_record(arguments.printing.output, &record, &|_| Ok(()))
}

#[cfg(test)]
mod tests {
    use gabion_protocol::MasterId;

    use super::*;

    fn record(level: u32, masters: &[(Option<u32>, Option<&str>)]) -> UpgradeRecord {
        let masters = (1..).zip(masters).map(|(id, (known, silent))| MasterLevel {
            id: MasterId(id),
            known: *known,
            silent: silent.map(str::to_owned),
        });
        UpgradeRecord::new(&UpgradeStatus {
            level,
            newest: 2,
            masters: masters.collect(),
        })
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
feature level 1, highest known 2

MASTER  KNOWS LEVEL  STATE
m1                2  ready
m2                1  old
m3                -  silent: refused
m4                2  silent: gone
";
        assert_eq!(render(&mixed), expected);
        assert_eq!(
            mixed.next(),
            "next: install the newer release on m2; have m3, m4 run and reach the leader"
        );
        let expected = r#"{"level":1,"newest_level":2,"can_finish":false,"masters":[{"id":1,"level":2,"state":"ready","error":null},{"id":2,"level":1,"state":"old","error":null},{"id":3,"level":null,"state":"silent","error":"refused"},{"id":4,"level":2,"state":"silent","error":"gone"}]}"#;
        assert_eq!(serde_json::to_string(&mixed).unwrap(), expected);
    }

    #[test]
    fn the_next_step_follows_from_the_masters() {
        let ready = [(Some(2), None); 3];
        assert!(record(1, &ready).next().contains("upgrade finish --apply"));
        assert_eq!(record(2, &ready).next(), "nothing is to be done");
        // A leader of the first release knows of itself alone, and another one leads while it is exchanged.
        let first = record(1, &[(Some(1), None), (None, None)]);
        assert_eq!(first.next(), "next: install the newer release on m1");
        assert_eq!((first.masters[1].state, first.can_finish), ("unknown", false));
        // An older program was started after the level had risen: it has stopped.
        let back = record(2, &[(Some(2), None), (Some(1), Some("refused"))]);
        assert!(back.next().contains("newer release on m2"), "{}", back.next());
    }
}
