use super::*;
use crate::placement::Random;

fn disk(is_hard_disk: bool, samples: &[u32]) -> DiskSpeed {
    DiskSpeed {
        disk: [0; 16],
        is_hard_disk,
        is_writable: true,
        samples: samples.to_vec(),
        age_ms: 0,
    }
}

/// Judges servers that have one disk each.
fn judged(disks: impl IntoIterator<Item = DiskSpeed>) -> DiskSpeeds {
    let mut speeds = DiskSpeeds::default();
    for (server, disk) in (0..).zip(disks) {
        speeds.record(ServerId(server), vec![disk], Duration::ZERO);
    }
    speeds.judge(Duration::ZERO);
    speeds
}

fn one_slow_of_two() -> DiskSpeeds {
    judged([disk(true, &[1000; 4]), disk(true, &[100; 4])])
}

#[test]
fn only_the_dying_disk_of_a_mixed_cluster_is_found() {
    for seed in 0..500 {
        let mut random = Random(seed);
        let kinds = [vec![true; 2 + random.below(9)], vec![false; 2 + random.below(9)]].concat();
        let mut disks = Vec::from_iter(kinds.into_iter().map(|is_hard_disk| {
            let least = if is_hard_disk { 70 } else { 15 };
            disk(is_hard_disk, &[(); 4].map(|()| (least + random.below(least)) as u32))
        }));
        assert_eq!(judged(disks.clone()).slow().count(), 0, "seed {seed}");
        let dying = random.below(disks.len());
        disks[dying].samples.iter_mut().for_each(|sample| *sample *= 10);
        assert_eq!(
            judged(disks).avoided_servers(),
            [ServerId(dying as u32)].into(),
            "seed {seed}"
        );
    }
}

#[test]
fn weak_evidence_causes_no_finding() {
    let (slow, healthy) = (disk(true, &[1000; 4]), disk(true, &[100; 4]));
    let idle = DiskSpeed {
        age_ms: 60_000,
        ..healthy.clone()
    };
    for (case, suspect, peer) in [
        ("a short stall", disk(true, &[100, 9000, 9000, 9000]), healthy.clone()),
        ("few samples", disk(true, &[9000; 3]), healthy),
        ("all slow down", slow.clone(), disk(true, &[100, 100, 100, 1000])),
        ("idle peers", slow.clone(), idle),
        ("another kind", slow, disk(false, &[5; 4])),
        ("a cheap SSD", disk(false, &[60; 4]), disk(false, &[1; 4])),
        ("cached peers", disk(true, &[200; 4]), disk(true, &[5; 4])),
    ] {
        assert_eq!(judged([suspect, peer.clone(), peer]).slow().count(), 0, "{case}");
    }
}

#[test]
fn a_slow_disk_is_tried_again_and_stays_reported_until_it_has_recovered() {
    let mut speeds = one_slow_of_two();
    for (seconds, age, samples, is_avoided) in [
        (5, 0, [1000, 1000, 1000, 100], Some(true)),
        (119, 119, [1000; 4], Some(true)),
        (120, 120, [1000; 4], Some(false)),
        (300, 0, [350; 4], Some(true)),
        (599, 299, [350; 4], Some(true)),
        (600, 300, [350; 4], Some(false)),
        (605, 0, [350, 350, 350, 100], Some(false)),
        (620, 0, [100; 4], None),
    ] {
        let now = Duration::from_secs(seconds);
        let speed = DiskSpeed {
            age_ms: age * 1000,
            ..disk(true, &samples)
        };
        speeds.record(ServerId(0), vec![speed], now);
        speeds.judge(now);
        assert_eq!(
            speeds.slow().next().map(|(.., slow)| slow.is_avoided),
            is_avoided,
            "at {seconds} s"
        );
    }
}

#[test]
fn a_server_is_avoided_only_while_it_has_no_other_disk_to_write_to() {
    let mut speeds = one_slow_of_two();
    for is_writable in [true, false] {
        let other = DiskSpeed {
            disk: [1; 16],
            is_writable,
            ..disk(true, &[])
        };
        speeds.record(ServerId(0), vec![disk(true, &[1000; 4]), other], Duration::ZERO);
        assert_eq!(speeds.avoided_servers().is_empty(), is_writable);
    }
    speeds.judge(REPORT_LIFETIME);
    assert_eq!(speeds.slow().count(), 0, "the server has stopped");
}
