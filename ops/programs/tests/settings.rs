//! Generates the servers' tables in `docs/reference/configuration.md` from the declarations of their settings.

use gabion_protocol::settings::Setting;

/// If this variable is set, the test writes the tables instead of only comparing them.
const WRITE: &str = "GABION_WRITE_MANUAL";
/// Cargo runs tests in the directory of their package.
const PAGE: &str = "../../docs/reference/configuration.md";
const BEGIN: &str = "<!-- The next three tables are generated. To update them, run:
GABION_WRITE_MANUAL=1 ops/cargo test --profile quick -p gabion --test settings -->\n";
const END: &str = "\n## Tools and programs\n";

fn table<'a>(heading: &str, settings: impl Iterator<Item = &'a Setting>) -> String {
    let rows: String = settings.map(|setting| setting.manual_row() + "\n").collect();
    format!("\n## {heading}\n\n| key | default | change | meaning |\n|---|---|---|---|\n{rows}")
}

#[test]
fn the_reference_has_every_setting() {
    let master = gabion_master::config::Config::settings();
    let chunkserver = gabion_chunkserver::config::Config::settings();
    let tables = [
        table("All servers", master.iter().filter(|of| chunkserver.contains(of))),
        table("Masters", master.iter().filter(|of| !chunkserver.contains(of))),
        table("Chunkservers", chunkserver.iter().filter(|of| !master.contains(of))),
    ];
    let written = std::fs::read_to_string(PAGE).expect("the page exists");
    let (before, rest) = written.split_once(BEGIN).expect("the page marks the tables");
    let (_, after) = rest.split_once(END).expect("a section follows the tables");
    let page = [before, BEGIN, &tables.concat(), END, after].concat();
    if std::env::var_os(WRITE).is_some() {
        return std::fs::write(PAGE, page).expect("the page can be written");
    }
    let difference = written.lines().zip(page.lines()).find(|(old, new)| old != new);
    assert!(
        written == page,
        "{PAGE} is outdated at {difference:?}; set {WRITE}=1 to regenerate it"
    );
}
