use gabion_protocol::health::growth::DAY_MS;
use gabion_protocol::health::{Event, Finding, HealthRecord, Overview, Severity, checks};
use gabion_protocol::messages::master::{
    DiskInfo, DiskState, Health, Load, MasterInfo, Program, Programs, ServerInfo, ServerProgram, Status,
};
use gabion_protocol::{ClusterId, MasterId, ServerId, StateTime};

use super::Page;

/// An overview in which every text that another machine chose is `text`, or begins with it.
fn overview(servers: u32, text: &str) -> Overview {
    let server = |number| ServerInfo {
        server: ServerId(number),
        name: format!("{text}{number}"),
        address: text.to_owned(),
        rack: text.to_owned(),
        health: Health::Alive,
        beat_age_ms: Some(0),
        load: Load {
            bytes_total: u64::MAX,
            ..Load::default()
        },
    };
    let master = MasterInfo {
        id: MasterId(1),
        raft_address: text.to_owned(),
        client_address: text.to_owned(),
        voter: true,
        matched: None,
    };
    let status = Status {
        cluster: ClusterId::random(),
        answered_by: master.id,
        leader: Some(master.id),
        term: 1,
        last_log: 1,
        applied: 1,
        snapshot: None,
        now: StateTime::default(),
        level: 2,
        masters: vec![master],
        servers: (1..=servers).map(server).collect(),
        files: 0,
        directories: 0,
        bytes: 0,
        copies: Vec::new(),
        under_replicated: 0,
        damaged: 0,
    };
    Overview::from_status(status, 0)
}

/// Returns `overview` with the programs of its servers: each has `version`, and has run for three hours.
fn with_programs(overview: &Overview, version: &str) -> Overview {
    let program = Program {
        level: 3,
        version: Some(version.to_owned()),
        uptime_ms: Some(3 * 3_600_000),
    };
    let servers = overview.servers.iter().map(|server| ServerProgram {
        server: server.info.server,
        name: server.info.name.clone(),
        program: Some(program.clone()),
        is_silent: false,
    });
    let mut detailed = overview.clone();
    detailed.details.programs = Programs {
        is_from_leader: true,
        servers: servers.collect(),
        masters: vec![(MasterId(1), program)],
    };
    detailed
}

fn cluster(overview: &Overview, number: usize) -> Page {
    super::cluster(&with_programs(overview, "0.2.0"), &[], number)
}

fn finding(code: &str, severity: Severity, text: &str) -> Finding {
    Finding {
        code: code.to_owned(),
        severity,
        summary: text.to_owned(),
        count: 1,
        subjects: vec![text.to_owned()],
        details: vec![text.to_owned(); 5],
        command: text.to_owned(),
        age_ms: u64::MAX,
        muted_for_ms: None,
    }
}

fn html(page: Page) -> String {
    page.into_html("m1", jiff::Timestamp::UNIX_EPOCH, 1, false)
}

#[test]
fn names_stay_text() {
    let text = "\"><i>\u{202e}";
    let mut overview = overview(1, text);
    overview.findings = [text, "SERVER_LOST"]
        .map(|code| finding(code, Severity::Error, text))
        .into();
    overview.servers[0].disks.push(DiskInfo {
        disk: None,
        directory: text.to_owned(),
        state: DiskState::Failing,
        why: text.to_owned(),
        bytes_total: 0,
        bytes_free: 1,
        copies: None,
    });
    let events = [Event {
        number: 1,
        time_ms: i64::MAX,
        severity: Severity::Note,
        code: text.to_owned(),
        text: text.to_owned(),
        operator: Some(text.to_owned()),
    }];
    let pages = [
        super::cluster(&with_programs(&overview, text), &events, 1),
        super::server(&with_programs(&overview, text), &format!("{text}1")).unwrap(),
        super::own_disks("c1", &Ok(()), &overview.servers[0].disks),
        super::help(&checks::SERVER_LOST, &overview),
        super::events(&events),
    ];
    for page in pages.map(html) {
        assert!(page.contains("&quot;&gt;&lt;i&gt;\\u{202e}"), "{page}");
        assert!(!page.contains("<i>") && !page.contains('\u{202e}'), "{page}");
    }
}

#[test]
fn a_large_cluster_has_small_pages() {
    let overview = overview(1001, "storage-node-");
    for (number, first, servers) in [(0, 1, 100), (2, 101, 100), (11, 1001, 1), (usize::MAX, 1001, 1)] {
        let page = html(cluster(&overview, number));
        assert!(page.len() < 60_000, "{} bytes", page.len());
        assert!(page.contains(&format!("\"/server/storage-node-{first}\"")));
        assert_eq!(page.matches("\"/server/").count(), servers);
        assert_eq!(page.matches("0.2.0 · up 3 h").count(), servers + 1, "and the master");
    }
}

#[test]
fn the_headline_is_no_better_than_the_cluster() {
    let mut overview = overview(3, "c");
    let title = |overview: &Overview| cluster(overview, 1).title;
    assert_eq!(title(&overview), "OK: The cluster is healthy");
    overview.findings = vec![finding("MASTER_DOWN", Severity::Note, "")];
    assert_eq!(
        title(&overview),
        "Notice: A problem was detected, but it may resolve itself"
    );
    overview.leader = None;
    assert_eq!(title(&overview), "Waiting for a leader to be elected");
    overview.findings = vec![finding("CHUNKS_MISSING", Severity::Error, "")];
    assert_eq!(title(&overview), "Error: Parts of some files cannot be read");
    overview.findings.push(finding("SERVER_LOST", Severity::Warning, ""));
    let page = html(cluster(&overview, 1));
    assert!(
        page.contains("SERVER_LOST") && !page.contains("server remove"),
        "no advice against the error's"
    );
}

#[test]
fn a_cause_is_shown_once_with_its_consequences_beneath_it() {
    let mut overview = overview(3, "c");
    let codes = ["SERVER_LOST", "REPAIR_STUCK", "CHUNKS_UNDER", "BACKUP_OLD"];
    overview.findings = codes.map(|code| finding(code, Severity::Warning, "")).into();
    let cards = |overview: &Overview| -> Vec<String> {
        let page = html(cluster(overview, 1));
        let codes = |card: &str| {
            Vec::from_iter(card.split("</a></small></div>").filter_map(|part| {
                Some(part.rsplit_once("\">")?.1).filter(|code| checks::Check::named(code).is_some())
            }))
            .join(" ")
        };
        page.split("<article").skip(1).map(codes).collect()
    };
    assert_eq!(
        cards(&overview),
        ["SERVER_LOST REPAIR_STUCK CHUNKS_UNDER", "BACKUP_OLD"]
    );
    let json = serde_json::json!(HealthRecord::new(&overview));
    assert_eq!(json["findings"][2]["caused_by"], "SERVER_LOST");

    overview
        .findings
        .insert(0, finding("CHUNKS_MISSING", Severity::Error, ""));
    assert_eq!(
        cards(&overview)[0],
        "SERVER_LOST CHUNKS_MISSING REPAIR_STUCK CHUNKS_UNDER"
    );
    assert!(html(cluster(&overview, 1)).contains("Do not remove or wipe"));
    overview.findings[1].muted_for_ms = Some(1);
    assert_eq!(cards(&overview).len(), 5, "a muted cause hides nothing");
}

#[test]
fn the_forecast_follows_the_last_three_months_and_not_the_weekly_rhythm() {
    const GIB: u64 = 1 << 30;
    let mut overview = overview(1, "c");
    overview.now = StateTime(300 * DAY_MS);
    (overview.fleet.bytes_total, overview.fleet.bytes_free) = (1000 * GIB, 200 * GIB);
    let writable = std::cell::Cell::new(200 * GIB);
    let page = |days: std::ops::RangeInclusive<u64>, used: fn(u64) -> u64| {
        let mut overview = overview.clone();
        overview.details.usage_history = days.map(|day| (StateTime(day * DAY_MS), used(day) * GIB)).collect();
        overview.details.capacity.bytes_free = writable.get();
        html(super::cluster(&overview, &[], 1))
    };
    // Use was constant for 200 days, and has grown by 2 GiB a day since then. Each Sunday has 20 GiB more.
    let growing = page(0..=300, |day| {
        600 + 2 * day.saturating_sub(200) + 20 * u64::from(day % 7 == 3)
    });
    for words in ["grows by 2.0 GiB a day", "full in 10", "Around 1970-04-1", "1969-03-07"] {
        assert!(growing.contains(words), "{words}: {growing}");
    }
    assert!(
        growing.contains("M0 1000L0 400L") && growing.contains("d=\"M750 200L1000 0\""),
        "{growing}"
    );
    for (page, words) in [
        (page(0..=300, |_| 800), "Use is not growing"),
        (page(0..=300, |day| 1100 - day), "Not within ten years"),
        (page(295..=300, |day| day), "No forecast yet"),
    ] {
        assert!(
            page.contains(words) && !page.contains("class=\"forecast"),
            "{words}: {page}"
        );
    }
    writable.set(50 * GIB);
    assert!(page(0..=300, |day| 4 * day).contains("full in 13 days"));
    writable.set(0);
    assert!(page(0..=300, |_| 800).contains("No space is left"));
}
