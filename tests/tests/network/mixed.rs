//! Random faults in a row, for `ops/test --long`. `GABION_TEST_SEED` selects them.

use gabion_tests::cluster::seed;
use gabion_tests::load::Load;
use gabion_tests::mount::Mount;
use gabion_tests::{DEADLINE, Detect, MIB, content, seconds, until, until_more};

use super::elections::Elections;
use super::faults::{CHUNKSERVERS, CLIENTS, Fault, MASTERS};
use super::site::Site;

const FAULTS: u64 = 20;

/// Increments a counter under a lock until it is told to stop, so that faults find locks in transit.
const COUNT: &str = r#"
    set +x
    until [[ -e $STOP ]]; do
        flock work/counter bash -ec 'n=$(cat work/counter); echo $((n + 1)) | dd of=work/counter conv=notrunc,fsync status=none'
        echo >> "$DONE"
        sleep 0.3
    done"#;

/// Chooses a host, and a fault that every client must survive.
fn choose(random: &mut fastrand::Rng, site: &Site) -> (String, Fault<'static>) {
    let mut faults = vec![Fault::Loss, Fault::Slow, Fault::Narrow, Fault::Forget];
    faults.extend([&MASTERS[..1], &CHUNKSERVERS[..1], &CHUNKSERVERS[3..]].map(Fault::CutFrom));
    let victim = match random.u8(..4) {
        0 => return ("u1".to_owned(), random.choice(faults).unwrap()),
        1 => site.cluster.wait_leader(),
        2 => site.cluster.follower(),
        _ => random.choice(CHUNKSERVERS).unwrap().to_owned(),
    };
    faults.extend([
        Fault::Cut,
        Fault::Deaf,
        Fault::Mute,
        Fault::Mtu,
        Fault::CutExcept(&MASTERS),
    ]);
    faults.extend([&MASTERS[..], &CHUNKSERVERS, &CLIENTS].map(Fault::CutFrom));
    (victim, random.choice(faults).unwrap())
}

/// Stores an erasure-coded file, and returns its content.
fn store_coded(site: &Site) -> Vec<u8> {
    let bytes = content::bytes(0, 2 * MIB);
    let upload = site.gabion("u1").args(["upload", "-p", "-", "/work/coded/file"]);
    upload.run_with(&bytes).ok();
    site.operate("ec set /work/coded --scheme 2+2 --after 0s").ok();
    until("the file is encoded", DEADLINE, || {
        let status = site.operate("ec status /work/coded -o json").ok().json();
        (status["bytes"]["encoded"] == bytes.len()).then_some(())
    });
    bytes
}

#[test]
fn snapshots_grants_locks_write_back_and_erasure_coding_work_during_any_single_fault() {
    let Some(mut site) = Site::start(Site::plan()) else {
        return;
    };
    site.operate("admin key grant u1 /work --write --apply").ok();
    site.operate("admin key grant u2 /work --manage --apply").ok();
    let coded = store_coded(&site);
    let write_back = Mount::start_with(&site.cluster, site.gabion("u1"), &["--write-back"]);
    let stop = site.cluster.scratch("stop");
    let progress = CLIENTS.map(|client| site.cluster.scratch(client));
    let increments = |client: usize| std::fs::metadata(&progress[client]).map_or(0, |file| file.len());
    let mut counters = [0, 1].map(|client| {
        let script = site.mount(client).background_shell(COUNT);
        Some(script.env("STOP", &stop).env("DONE", &progress[client]).start())
    });

    let (mut random, mut fired) = (fastrand::Rng::with_seed(seed()), 0);
    for round in 0..FAULTS {
        let (victim, fault) = choose(&mut random, &site);
        let (elections, batch) = (Elections::from_now(&site.cluster), format!("work/batch{round}"));
        write_back.run(&format!(
            "mkdir {batch}; for n in 1 2 3; do seq 2000 > {batch}/$n; done"
        ));
        let impairment = site.inject(&victim, fault);

        let run = |client, line: &str| site.gabion(client).args(line.split(' ')).run();
        write_back.run(&format!("echo old > {batch}/last"));
        run("u2", &format!("snapshot create /{batch}@during")).ok();
        write_back.run(&format!("echo new > {batch}/last; rm {batch}/1"));
        site.mount(1).run(&format!(
            "cd {batch}; seq 2000 | cmp - .snapshot/during/1; [[ $(cat .snapshot/during/last last) == $'old\\nnew' ]]"
        ));
        run("u1", &format!("snapshot rm /{batch}@during")).fails(6, &[]);
        run("u2", "mkdir /outside").fails(6, &[]);
        assert!(run("u1", "cat /work/coded/file").ok().stdout == coded);
        site.work();
        site.work();
        for (client, counter) in counters.iter_mut().enumerate() {
            until_more("the counter is incremented", 2, DEADLINE, || {
                if let Some(ended) = counter.take_if(|script| !script.is_running()) {
                    panic!("{}", ended.wait());
                }
                increments(client)
            });
        }

        fired += u64::from(impairment.has_fired());
        drop(impairment);
        site.await_no_blame();
        let allowed = if MASTERS.contains(&&*victim) { 2 } else { 0 };
        elections.assert_at_most(allowed, &site.cluster);
    }
    // Some links, such as one between a client and a follower, may carry nothing.
    assert!(fired > FAULTS / 2, "only {fired} faults have affected a packet");

    std::fs::write(stop, "").unwrap();
    for counter in counters.into_iter().flatten() {
        counter.wait().ok();
    }
    let count = site.operate("cat /work/counter").ok().text();
    assert_eq!(count.trim(), (increments(0) + increments(1)).to_string());
    write_back.run("sync work");
    site.assert_recovers();
    site.cluster.verify().args(["replicas", "--decode"]).run().ok();
}

/// With several faults at once, operations may fail, but none that was acknowledged may be lost.
#[test]
fn simultaneous_faults_lose_no_data() {
    let plan = Site::plan()
        .short_timeouts(Detect::Leader)
        .short_timeouts(Detect::Stalls);
    let Some(mut site) = Site::start(plan) else {
        return;
    };
    let (load, mut random) = (Load::start(&site.cluster, 2), fastrand::Rng::with_seed(seed()));
    let faults = [
        Fault::Cut,
        Fault::Deaf,
        Fault::Mute,
        Fault::Mtu,
        Fault::Loss,
        Fault::Forget,
    ];
    for _ in 0..FAULTS / 2 {
        let impairments = [&MASTERS[..], &MASTERS, &CHUNKSERVERS, &CHUNKSERVERS].map(|hosts| {
            let fault = random.choice(faults).unwrap();
            fault.inject(&site.cluster, random.choice(hosts).unwrap())
        });
        // The length of the outage is part of the fault.
        std::thread::sleep(seconds(random.u64(2..10)));
        assert!(impairments.iter().any(|impairment| impairment.has_fired()));
        drop(impairments);
        load.await_progress(10, DEADLINE);
    }
    let report = load.stop();
    site.await_no_blame();
    site.cluster.wait_ready();
    report.assert_kept(&site.cluster);
    site.cluster.assert_undamaged();
}
