//! Generates the reference of metrics from what running servers export.

use std::collections::{BTreeMap, BTreeSet};

use gabion_tests::Cluster;

use super::http::shows;
use crate::project::generated::assert_generated;

/// Returns a row of the reference for each metric in a scrape, by name.
fn rows(scrape: &str) -> BTreeMap<String, String> {
    let row = |family: &str| {
        let mut lines = family.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        let (_, kind) = lines.next().unwrap().rsplit_once(' ').unwrap();
        // Each label is the word before `="`. The bound of a histogram's bucket is not worth listing.
        let labels: BTreeSet<_> = lines
            .flat_map(|series| series.split_inclusive("=\""))
            .filter_map(|part| part.strip_suffix("=\"")?.rsplit(['{', ',']).next())
            .filter(|label| *label != "le")
            .collect();
        let labels: Vec<_> = labels.iter().map(|label| format!("`{label}`")).collect();
        let row = format!("| `{name}` | {kind} | {} | {help} |\n", labels.join(", "));
        (name.to_owned(), row)
    };
    scrape.split("# HELP ").skip(1).map(row).collect()
}

#[test]
fn the_reference_describes_every_metric() {
    let cluster = Cluster::plan().start();
    let scrape = |server: &str, words: &[&str]| rows(&shows(&cluster, server, "/metrics", 200, words).body);
    let leader = scrape(&cluster.wait_leader(), &["\ngabion_files ", "\ngabion_quotas{"]);
    let (follower, chunkserver) = (scrape(&cluster.follower(), &[]), scrape("c1", &[]));

    // Each metric is listed in the first of these sections that it belongs to.
    let mut shared = chunkserver.clone();
    shared.retain(|name, _| follower.contains_key(name));
    let sections = [
        ("All servers", shared),
        ("Chunkservers", chunkserver),
        ("Masters", follower),
        ("The leader", leader),
    ];
    let (mut text, mut listed) = (String::new(), BTreeSet::new());
    for (heading, rows) in sections {
        text += &format!("\n## {heading}\n\n| name | type | labels | meaning |\n|---|---|---|---|\n");
        let new = rows.into_iter().filter(|(name, _)| listed.insert(name.clone()));
        text.extend(new.map(|(_, row)| row));
    }
    assert_generated("docs/reference/metrics.md", &text);
}
