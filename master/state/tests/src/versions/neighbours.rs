//! Versioned directories together with quotas, snapshots and the files of an S3 gateway.

use gabion_protocol::access::hidden::STAMP_PREFIX;
use gabion_protocol::access::s3::FIRST_STAMP;
use gabion_protocol::messages::master::{
    AttributeChange, Computed, DefaultRetention, DirectorySettings, RetentionPeriod, SizeHint,
};
use gabion_protocol::{StorageClass, StoragePolicy};

use super::*;
use crate::random::Random;

#[test]
fn the_quota_of_a_subdirectory_does_not_count_the_version_that_an_upload_leaves() {
    let mut world = World::upgraded();
    world.put("/v/team/f", &[1; 8]).unwrap();
    world.set_quota("/v/team", 10);
    world.set_quota("/v", 20);
    let announce = ClientCommand::OpenSized {
        path: path("/v/team/f"),
        options: options(),
        placements: Vec::new(),
        room: SizeHint::Whole { length: 8 },
    };
    world.run(announce).unwrap();
    world.put("/v/team/f", &[2; 8]).unwrap();
    assert_eq!(world.put("/v/team/f", &[3; 8]), Err(ErrorCode::QuotaExceeded));
}

#[test]
fn only_the_files_of_a_gateway_leave_no_versions() {
    let mut world = World::upgraded();
    let (mode, period) = (RetentionMode::Compliance, RetentionPeriod::Days(1));
    world
        .change("/v", VersionChange::ObjectLock(Some(DefaultRetention { mode, period })))
        .unwrap();
    world.run(mkdir("/v/s3")).unwrap();
    let (name, value) = (format!("{STAMP_PREFIX}{FIRST_STAMP}"), Vec::new());
    world
        .update("/v/s3", vec![AttributeChange::Set { name, value }])
        .unwrap();
    for (at, versions) in [
        ("/v/s3/.keys/a", 0),
        ("/v/s3/.uploads/bucket/id/1", 0),
        ("/v/s3/bucket/.keys/a", 4),
        ("/v/.uploads/a", 4),
    ] {
        world.put(at, b"1").unwrap();
        world.put(at, b"2").unwrap();
        world.write(at, b"3", None).unwrap();
        world.act(at, EditAction::Remove).unwrap();
        assert_eq!(world.history(at).len(), versions, "{at}");
    }
}

#[test]
fn each_snapshot_keeps_the_settings_that_its_directories_had() {
    let settings = |world: &World, at: &str| {
        let found = world.stat(at, &AttributeFilter::None.and(Computed::Settings));
        found.settings.map(|own| *own).unwrap_or_default()
    };
    for seed in 0..scaled(20) {
        let (mut world, mut random) = (World::upgraded(), Random(seed.into()));
        let (mut live, mut kept) = (DirectorySettings::default(), BTreeMap::new());
        world.run(mkdir("/p")).unwrap();
        world.run(mkdir("/p/d")).unwrap();
        for step in 0..60_u64 {
            match random.below(7) {
                0 => {
                    world.set_quota("/p/d", step);
                    live.quota = Some(QuotaLimits {
                        bytes: Some(step),
                        entries: None,
                    });
                }
                1 => {
                    let (path, change) = (path("/p/d"), QuotaChange::Clear);
                    world.run(ClientCommand::SetQuota { path, change }).unwrap();
                    live.quota = None;
                }
                2 => {
                    let (directory, policy) = (world.ino("/p/d"), StoragePolicy::Keep(StorageClass::Ssd));
                    let policy = live.storage.is_none().then_some(policy);
                    world
                        .machine
                        .apply(&Command::SetStoragePolicy { directory, policy })
                        .0
                        .unwrap();
                    live.storage = policy;
                }
                3 => {
                    world.act("/p/d", EditAction::Remove).unwrap();
                    world.wait(2 * DAY_MS);
                    world.run(mkdir("/p/d")).unwrap();
                    live = DirectorySettings::default();
                }
                4 => {
                    let Some(name) = random.pick(kept.keys().cloned()) else {
                        continue;
                    };
                    kept.remove(&name);
                    world
                        .run(ClientCommand::RemoveSnapshot { path: path("/p"), name })
                        .unwrap();
                    world.machine.settle();
                }
                _ => {
                    let name = format!("s{step}");
                    kept.insert(name.clone(), live);
                    world
                        .run(ClientCommand::CreateSnapshot { path: path("/p"), name })
                        .unwrap();
                }
            }
            world.machine.check();
            assert_eq!(settings(&world, "/p/d"), live);
            for (name, then) in &kept {
                assert_eq!(
                    settings(&world, &format!("/p/.snapshot/{name}/d")),
                    *then,
                    "seed {seed}"
                );
            }
        }
    }
}
