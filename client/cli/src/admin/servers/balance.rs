//! `gabion admin balance`: how evenly the chunkservers are filled, which replicas would be moved, and whether that
//! happens. Changes print a plan first, and are made with `--apply`.

use gabion_client::terminal::{Columns, Failure, Table, or_dash, text};
use gabion_protocol::messages::master::{BalancePlan, ServerFill, ServerMoves};
use serde::Serialize;

use crate::args::PrintingSizes;
use crate::args::admin::balance as args;
use crate::context::Context;
use crate::print::print_record;
use crate::records::health_name;

#[derive(Serialize)]
struct PlanRecord {
    /// `false` if an operator has stopped balance.
    runs: bool,
    threshold_percent: f64,
    mean_percent: f64,
    servers: Vec<FillRecord>,
    moves: Vec<MovesRecord>,
    /// Sum of `moves`.
    copies: u64,
    bytes: u64,
    /// Whether not all replicas were looked at, so that more would be moved.
    more: bool,
    moving_copies: u64,
    moving_bytes: u64,
}

#[derive(Serialize)]
struct FillRecord {
    id: u32,
    name: String,
    rack: String,
    health: &'static str,
    bytes_total: u64,
    bytes_used: u64,
    used_percent: f64,
    /// Difference from the mean; `None` for a server that takes no part.
    deviation_percent: Option<f64>,
    /// Why it takes no part.
    aside: Option<String>,
}

#[derive(Serialize)]
struct MovesRecord {
    from: u32,
    from_name: String,
    to: u32,
    to_name: String,
    copies: u64,
    bytes: u64,
}

/// Converts millionths to percent with two decimals.
fn percent(ppm: u32) -> f64 {
    (f64::from(ppm) / 100.0).round() / 100.0
}

impl PlanRecord {
    fn new(plan: &BalancePlan) -> Self {
        let name = |id| {
            let server = plan.servers.iter().find(|of| of.info.server == id);
            server.map_or_else(String::new, |of| of.info.name.clone())
        };
        let moves = plan.moves.iter().map(|one| MovesRecord {
            from: one.from.0,
            from_name: name(one.from),
            to: one.to.0,
            to_name: name(one.to),
            copies: one.copies,
            bytes: one.bytes,
        });
        let servers = plan.servers.iter().map(|of| FillRecord::new(of, plan.mean_ppm));
        let sum = |of: fn(&ServerMoves) -> u64| plan.moves.iter().map(of).sum();
        Self {
            runs: plan.runs,
            threshold_percent: percent(plan.threshold_ppm),
            mean_percent: percent(plan.mean_ppm),
            servers: servers.collect(),
            moves: moves.collect(),
            copies: sum(|one| one.copies),
            bytes: sum(|one| one.bytes),
            more: plan.more,
            moving_copies: plan.moving,
            moving_bytes: plan.moving_bytes,
        }
    }

    /// Returns remarks about the figures.
    fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.moving_copies > 0 {
            notes.push(format!(
                "{} in progress ({})",
                text::count(self.moving_copies, "move"),
                text::size(self.moving_bytes)
            ));
        }
        let is_uneven = self.servers.iter().filter_map(|of| of.deviation_percent);
        let is_uneven = is_uneven.into_iter().any(|off| off.abs() > self.threshold_percent);
        if self.more {
            notes.push(
                "this plan covers only some of the replicas; rebalancing would move more data than is shown".to_owned(),
            );
        }
        if !self.runs {
            notes.push(
                "an operator has stopped rebalancing; to resume it, run `gabion admin balance start --apply`"
                    .to_owned(),
            );
        } else if self.copies == 0 && is_uneven && self.moving_copies == 0 {
            notes.push(
                "no replica can be moved: either every chunkserver already has a replica of every chunk, or moves are \
                 blocked by rack placement, a lack of free space, or under-replicated chunks"
                    .to_owned(),
            );
        } else if self.copies == 0 {
            notes.push(format!(
                "nothing to move: the utilisation of every chunkserver is within {} % of the mean",
                self.threshold_percent
            ));
        }
        notes
    }
}

impl FillRecord {
    fn new(fill: &ServerFill, mean_ppm: u32) -> Self {
        let info = &fill.info;
        let off = percent(fill.used_ppm.abs_diff(mean_ppm)) * if fill.used_ppm < mean_ppm { -1.0 } else { 1.0 };
        Self {
            id: info.server.0,
            name: info.name.clone(),
            rack: info.rack.clone(),
            health: health_name(info.health),
            bytes_total: info.load.bytes_total,
            bytes_used: fill.bytes_used,
            used_percent: percent(fill.used_ppm),
            deviation_percent: fill.excluded_reason.is_none().then_some(off),
            aside: fill.excluded_reason.clone(),
        }
    }
}

pub(crate) async fn plan(context: &Context, printing: PrintingSizes) -> Result<(), Failure> {
    let record = PlanRecord::new(&context.operator.balance_plan().await?);
    print_record(printing.output, &record, &|output| {
        output.table(&fills(&record, printing.bytes))?;
        if !record.moves.is_empty() {
            output.bytes(b"\n")?;
        }
        output.table(&moves(&record, printing.bytes))
    })?;
    for note in record.notes() {
        context.say(&note);
    }
    Ok(())
}

/// Returns `percent` with its sign and one decimal. A value that rounds to zero has a plus sign.
fn signed_percent(percent: f64) -> String {
    format!("{percent:+.1} %").replace("-0.0", "+0.0")
}

fn fills(record: &PlanRecord, exact: bool) -> Table {
    let deviation = |server: &FillRecord| server.deviation_percent.map(signed_percent);
    Columns::of(&record.servers)
        .numbers("id", |server| server.id)
        .names("server", |server| &server.name)
        .sizes("used", exact, |server| server.bytes_used)
        .sizes("of", exact, |server| server.bytes_total)
        .numbers("share", |server| format!("{:.1} %", server.used_percent))
        .numbers("from mean", |server| or_dash(deviation(server)))
        .names("rack", |server| &server.rack)
        .words("takes part", |server| match &server.aside {
            Some(why) => format!("no: {}", text::printable(why)),
            None => "yes".to_owned(),
        })
        .table()
}

fn moves(record: &PlanRecord, exact: bool) -> Table {
    Columns::of(&record.moves)
        .names("from", |one| &one.from_name)
        .names("to", |one| &one.to_name)
        .numbers("replicas", |one| one.copies)
        .sizes("bytes", exact, |one| one.bytes)
        .table()
}

pub(crate) async fn start(context: &Context, arguments: args::BalanceSwitch) -> Result<(), Failure> {
    let record = PlanRecord::new(&context.operator.balance_plan().await?);
    let moves = text::count(record.copies, "replica");
    let what = format!(
        "move replicas to emptier chunkservers whenever a chunkserver's utilisation is more than {} % from the mean; \
         at present, this would move {moves} ({})",
        record.threshold_percent,
        text::size(record.bytes)
    );
    switch(context, (&what, true), arguments.apply, record.runs).await
}

pub(crate) async fn stop(context: &Context, arguments: args::BalanceSwitch) -> Result<(), Failure> {
    let record = PlanRecord::new(&context.operator.balance_plan().await?);
    let moves = text::count(record.moving_copies, "move");
    let what =
        format!("stop rebalancing until you start it again; the {moves} in progress will be completed or cancelled");
    switch(context, (&what, false), arguments.apply, record.runs).await
}

async fn switch(context: &Context, (what, runs): (&str, bool), apply: bool, now: bool) -> Result<(), Failure> {
    context.say(&format!("plan: {what}"));
    match (now, runs) {
        (true, true) => context.say("rebalancing is already enabled"),
        (false, false) => context.say("rebalancing is already stopped"),
        _ => {}
    }
    if !apply {
        return context.not_applied();
    }
    match runs {
        true => context.operator.start_balance().await?,
        false => context.operator.stop_balance().await?,
    }
    context.say("done; check the status with `gabion admin balance plan`");
    Ok(())
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ServerId;
    use gabion_protocol::messages::master::{Health, Load, ServerInfo};

    use super::*;

    fn fill(id: u32, used_ppm: u32, aside: Option<&str>) -> ServerFill {
        ServerFill {
            info: ServerInfo {
                server: ServerId(id),
                name: format!("c{id}"),
                address: "h:1".to_owned(),
                rack: "r1".to_owned(),
                health: Health::Alive,
                beat_age_ms: Some(5),
                load: Load {
                    bytes_total: 10 << 30,
                    ..Load::default()
                },
            },
            bytes_used: (10 << 30) * u64::from(used_ppm) / 1_000_000,
            used_ppm,
            excluded_reason: aside.map(str::to_owned),
        }
    }

    fn plan_of(moves: Vec<ServerMoves>) -> BalancePlan {
        BalancePlan {
            runs: true,
            threshold_ppm: 50_000,
            mean_ppm: 450_000,
            servers: vec![
                fill(1, 600_000, None),
                fill(2, 0, None),
                fill(3, 100_000, Some("is being drained")),
            ],
            moves,
            more: false,
            moving: 0,
            moving_bytes: 0,
        }
    }

    #[test]
    fn the_plan_is_pinned() {
        let moves = vec![ServerMoves {
            from: ServerId(1),
            to: ServerId(2),
            copies: 24,
            bytes: 3 << 29,
        }];
        let record = PlanRecord::new(&plan_of(moves));
        let squeeze = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        let expected = "\
ID  SERVER      USED        OF   SHARE  FROM MEAN  RACK  TAKES PART
 1  c1       6.0 GiB    10 GiB  60.0 %    +15.0 %  r1    yes
 2  c2           0 B    10 GiB   0.0 %    -45.0 %  r1    yes
 3  c3       1.0 GiB    10 GiB  10.0 %          -  r1    no: is being drained
";
        assert_eq!(squeeze(&fills(&record, false).to_string()), squeeze(expected));
        let expected = "FROM TO REPLICAS BYTES c1 c2 24 1.5 GiB";
        assert_eq!(squeeze(&super::moves(&record, false).to_string()), expected);
        let json = serde_json::to_value(&record).unwrap();
        assert_eq!(json["moves"][0]["to_name"], "c2");
        assert_eq!(
            (&json["copies"], &json["servers"][1]["deviation_percent"]),
            (&24.into(), &(-45.0).into())
        );
        assert_eq!(record.notes(), Vec::<String>::new());
    }

    #[test]
    fn what_stands_still_says_why() {
        let mut plan = plan_of(Vec::new());
        assert!(PlanRecord::new(&plan).notes()[0].contains("no replica can be moved"));
        plan.runs = false;
        assert!(PlanRecord::new(&plan).notes()[0].contains("balance start"));
        plan.runs = true;
        plan.servers = vec![fill(1, 460_000, None), fill(2, 440_000, None)];
        assert!(PlanRecord::new(&plan).notes()[0].contains("within 5 %"));
    }
}
