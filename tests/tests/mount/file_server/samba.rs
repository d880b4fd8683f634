//! Samba exports a mount with the manual's configuration.

use gabion_tests::mount::Mount;
use gabion_tests::{DEADLINE, scaled, until};

use super::{has_servers, on_machine, queries, small_cluster};

#[test]
fn users_share_a_directory_and_find_previous_versions() {
    if !has_servers() {
        return;
    }
    let cluster = small_cluster();
    cluster.gabion().args(["mkdir", "/lab"]).run().ok();
    cluster
        .operator()
        .args(["quota", "set", "/lab", "--bytes", "20MiB"])
        .run()
        .ok();
    let script = r#"
        start_samba; chmod 2770 lab; chgrp lab lab; setfacl -d -m g:lab:rwx lab
        echo first > $L/f; smb ann "mkdir lab/plans; put $L/f lab/plans/f"
        gabion snapshot create /@auto-2027-01-31-1400-UTC
        echo second > $L/f; smb bob "put $L/f lab/plans/f"
        [ "$(stat -c %u:%g lab/plans/f) $(cat lab/plans/f)" = '5001:5000 second' ]
        fails NT_STATUS_ACCESS_DENIED smb eve "get lab/plans/f $L/stolen"
        smb ann 'allinfo lab/plans/f' | grep '^@GMT-2027.01.31-14.00.00'
        smb ann "get @GMT-2027.01.31-14.00.00/lab/plans/f $L/old"; [ $(cat $L/old) = first ]
        chmod 600 lab/plans/f; fails NT_STATUS_ACCESS_DENIED smb bob "get @GMT-2027.01.31-14.00.00/lab/plans/f $L/stolen"
        smb ann "get @GMT-2027.01.31-14.00.00/lab/plans/f $L/own"
        echo private > lab/plans/g; chmod 600 lab/plans/g; gabion snapshot create /@auto-2027-01-31-1500-UTC
        chmod 660 lab/plans/g; smb bob "get lab/plans/g $L/opened"
        fails NT_STATUS_ACCESS_DENIED smb bob "get @GMT-2027.01.31-15.00.00/lab/plans/g $L/stolen"
        smb ann 'cd lab; du' | grep '20480 blocks of size 1024'
    "#;
    on_machine(&Mount::start(&cluster, &["--allow-other"]), "--net", script)
        .run()
        .ok();
}

#[test]
fn a_listing_costs_few_queries() {
    if !has_servers() {
        return;
    }
    let (cluster, files) = (small_cluster(), scaled(1000, 10_000));
    Mount::start(&cluster, &["--write-back"]).run(&format!("mkdir many; cd many; seq {files} | xargs touch; sync ."));
    let mount = Mount::start(&cluster, &["--allow-other"]);
    let script = format!(
        "start_samba; touch $L/started; soon '[ -e $L/counted ]'; [ $(smb ann 'ls many/*' | grep -c ' 0  ') = {} ]",
        files + 2
    );
    let (mut listing, local) = (
        on_machine(&mount, "--net", &script).start(),
        mount.path().with_file_name("local"),
    );
    until("Samba has started", DEADLINE, || {
        (local.join("started").exists() || !listing.is_running()).then_some(())
    });
    let before = queries(&cluster);
    std::fs::write(local.join("counted"), "").unwrap();
    listing.wait().ok();
    let asked = queries(&cluster) - before;
    eprintln!("listing {files} files over SMB took {asked} queries");
    assert!(asked <= 50.0);
}

#[test]
fn smbtorture_passes() {
    if !has_servers() {
        return;
    }
    let cluster = small_cluster();
    let script = "chmod 777 .; start_samba --option='server min protocol = NT1'; . $FOLDER/torture.sh";
    eprintln!(
        "{}",
        on_machine(&Mount::start(&cluster, &["--allow-other"]), "--net", script)
            .run()
            .ok()
            .text()
    );
}
