use std::io::Write as _;

use gabion_protocol::config::Span;

use super::*;

const EXAMPLE: &str = r#"
id = 1
dir = "/var/lib/gabion/m1"
key_file = "root.key"
raft_listen = "0.0.0.0:7101"
client_listen = "0.0.0.0:7001"

[[members]]
id = 1
raft = "m1.example:7101"
client = "m1.example:7001"

[[members]]
id = 2
raft = "[2001:db8::2]:7101"
client = "[2001:db8::2]:7001"
"#;

fn load(text: &str, flags: &[&str]) -> Result<Config, String> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    let flags: Vec<_> = flags.iter().map(|flag| Override::from_flag(flag).unwrap()).collect();
    let config: Config = config::load(Some(file.path()), &flags).map_err(|error| error.to_string())?;
    config.check().map_err(|error| error.to_string())?;
    Ok(config)
}

#[test]
fn a_new_cluster_is_closed_by_default() {
    let cluster = load(EXAMPLE, &[]).unwrap().cluster;
    assert_eq!(cluster.tls, gabion_protocol::tls::TlsMode::Require);
    assert_eq!(
        cluster.default_access,
        gabion_protocol::messages::master::DefaultAccess::None
    );
}

#[test]
fn the_example_is_fine_and_its_own_addresses_come_from_the_list() {
    let config = load(EXAMPLE, &[]).unwrap();
    assert_eq!(config.raft_address(), "m1.example:7101");
    assert_eq!(config.client_address(), "m1.example:7001");
    assert_eq!(config.timing.lost, Span::from_millis(15_000));
    assert_eq!(config.cluster.chunk_size, Size(64 << 20));
    assert_eq!(config.cluster.trash, Span::from_millis(24 * 3_600_000));
}

#[test]
fn what_is_printed_can_be_read_again() {
    let config = load(EXAMPLE, &["timing.lost=20s", "cluster.replicas=2", "cluster.trash=0s"]).unwrap();
    assert_eq!(load(&toml::to_string(&config).unwrap(), &[]).unwrap(), config);
}

#[test]
fn a_changed_keep_log_disables_retention_by_size() {
    let bytes = |flags: &[&str]| load(EXAMPLE, flags).unwrap().raft.keep_bytes();
    assert_eq!(bytes(&[]), None);
    assert_eq!(bytes(&["raft.keep_log=20000"]), None, "as it is printed");
    assert_eq!(bytes(&["raft.keep_log=10"]), Some(0));
    assert_eq!(bytes(&["raft.keep_log=10", "raft.keep_log_size=1MiB"]), Some(1 << 20));
}

#[test]
fn the_cache_grows_only_if_its_size_is_not_set() {
    let cache_max = |flags: &[&str]| load(EXAMPLE, flags).unwrap().memory.cache_max(16 << 30).0;
    assert_eq!([cache_max(&[]), cache_max(&["memory.cache=auto"])], [4 << 30; 2]);
    assert_eq!(cache_max(&["memory.cache=32MiB"]), 32 << 20);
}

#[test]
fn repair_budgets_follow_the_cluster_only_if_they_are_not_set() {
    let repair = load(EXAMPLE, &[]).unwrap().repair;
    assert_eq!(
        [false, true].map(|is_large| repair.budget(is_large).cluster),
        [8 << 30, u64::MAX]
    );
    assert!(repair.follows_disks());
    let repair = load(EXAMPLE, &["repair.cluster=8GiB", "repair.target=128MiB"])
        .unwrap()
        .repair;
    assert_eq!((repair.budget(true).cluster, repair.follows_disks()), (8 << 30, false));
}

#[test]
fn mistakes_name_their_key() {
    for (flags, named) in [
        (&["id=0"][..], "id must be"),
        (&["id=3"], "members list does not include this master (id = 3)"),
        (&["insecure=true"], "cannot be used together"),
        (&["raft_listen=7101"], "raft_listen"),
        (&["client_listen=h:0"], "client_listen"),
        (&["client_listen=0.0.0.0:7101"], "its own port"),
        (&["raft_advertise=0.0.0.0:7101"], "raft_advertise"),
        (&["client_advertise=elsewhere:1"], "of master 1, but client_advertise"),
        (&["cluster.replicas=0"], "cluster.replicas"),
        (&["cluster.replicas=11"], "cluster.replicas"),
        (&["cluster.chunk_size=1000000"], "cluster.chunk_size"),
        (&["timing.suspect=1s"], "timing.suspect"),
        (&["timing.lost=1500ms"], "timing.lost"),
        (&["timing.tick=1m"], "timing.tick"),
        (&["raft.snapshot_every=0"], "raft.snapshot_every"),
        (
            &["raft.heartbeat=50ms"],
            "raft.heartbeat = 50ms is out of range: it must be from 75ms to 500ms",
        ),
        (&["raft.heartbeat=1s"], "raft.heartbeat"),
        (&["timing.suspekt=3s"], "suspekt"),
        (&["colour=blue"], "colour"),
    ] {
        let error = load(EXAMPLE, flags).expect_err(named);
        assert!(error.contains(named), "{flags:?}: {error}");
    }
    let twice = EXAMPLE.replace("id = 2", "id = 1");
    assert!(load(&twice, &[]).unwrap_err().contains("id 1 twice"));
}

#[test]
fn without_a_key_only_loopback_and_only_when_told() {
    let open = EXAMPLE.replace("key_file = \"root.key\"", "");
    assert!(load(&open, &[]).unwrap_err().contains("key_file is not set"));
    let insecure = ["insecure=true"];
    assert!(load(&open, &insecure).unwrap_err().contains("raft_listen"));
    let raft_only = open.replace("\"0.0.0.0:7101\"", "\"127.0.0.1:7101\"");
    assert!(load(&raft_only, &insecure).unwrap_err().contains("client_listen"));
    let local = raft_only.replace("\"0.0.0.0:7001\"", "\"[::1]:7001\"");
    assert!(load(&local, &insecure).is_ok());
    let named = raft_only.replace("\"0.0.0.0:7001\"", "\"localhost.example:7001\"");
    assert!(load(&named, &insecure).is_err());
}

#[test]
fn a_joining_master_needs_no_list() {
    let text = EXAMPLE.split("[[members]]").next().unwrap();
    assert!(load(text, &[]).is_err());
    let error = load(text, &["join=true"]).unwrap_err();
    assert!(error.contains("raft_advertise"), "nobody can reach 0.0.0.0: {error}");
    let advertised = ["join=true", "raft_advertise=h:1", "client_advertise=h:2"];
    assert_eq!(load(text, &advertised).unwrap().raft_address(), "h:1");
}
