//! Two teams and an S3 application move to the second site and back, with the commands of the manual.

use std::path::Path;

use gabion_tests::command::{Outcome, Tool};
use gabion_tests::s3::{Gateway, Key};
use gabion_tests::{DEADLINE, until};
use serde_json::{Value, json};

use super::{Site, small};
use crate::s3::key_policies::write_archive;

const MIRRORS: [&str; 2] = ["projects", "buckets"];

impl Site {
    /// Runs `gabion mirror` as this site's operator. `peer-admin.key` is the operator's key of `peer`, and the default can only read.
    fn operate_mirror(&self, peer: &Self, line: &str) -> Tool {
        let key = |role, name: &str| {
            let file = format!("{name}.key");
            Some(peer.cluster.path().join(&file))
                .filter(|path| path.exists())
                .unwrap_or_else(|| peer.cluster.issue(role, name, &file))
        };
        let words = line.split(' ').map(|word| match word {
            "peer-admin.key" => key("operator", "peer-admin"),
            word => word.into(),
        });
        let tool = self.cluster.operator().arg("mirror").args(words);
        tool.env("GABION_PEER_MASTERS", &peer.masters)
            .env("GABION_PEER_KEY_FILE", key("client", "peer"))
    }

    /// Runs the `gabion mirror` commands of a section of the manual that contain `word`, with the mirror `name` for `projects`.
    #[track_caller]
    fn follow(&self, peer: &Self, (page, heading): (&str, &str), name: &str, word: &str) -> Vec<Outcome> {
        let text = std::fs::read_to_string(format!("../docs/operate/{page}.md")).unwrap();
        let section = text
            .split("\n## ")
            .find(|section| section.starts_with(heading))
            .unwrap();
        let commands = section
            .lines()
            .filter_map(|line| line.strip_prefix("       gabion mirror "));
        let run = |command: &str| {
            let directory = if name == "buckets" { "/s3" } else { "/projects" };
            let command = command
                .replace("/projects", directory)
                .replace(" projects", &format!(" {name}"));
            self.operate_mirror(peer, &command).run().ok()
        };
        let outcomes = Vec::from_iter(commands.filter(|command| command.contains(word)).map(run));
        assert!(!outcomes.is_empty(), "{heading} has no command with {word}");
        outcomes
    }

    fn id(&self) -> String {
        self.operate("admin status -o json").json()["cluster"]
            .as_str()
            .unwrap()
            .to_owned()
    }

    /// Returns a command of the person who has the key file `key`, and has pointed their configuration at this site.
    fn visit(&self, key: &Path, line: &str) -> Tool {
        self.gabion(line)
            .env("GABION_KEY_FILE", key)
            .env("GABION_CLUSTER", self.id())
    }

    #[track_caller]
    fn works(&self, key: &Path, file: &str) {
        self.cluster
            .assert_stored(self.visit(key, &format!("upload - {file}")).run_with(file.as_bytes()));
        assert_eq!(
            self.visit(key, &format!("cat {file}")).run().ok().stdout,
            file.as_bytes()
        );
    }

    #[track_caller]
    fn refuses(&self, key: &Path, directory: &str) {
        self.visit(key, &format!("ls {directory}")).run().fails(6, &[]);
    }
}

fn put_policy(s3: &Gateway, who: &str, prefix: &str) {
    let statement = json!({
        "Effect": "Allow", "Principal": { "AWS": who }, "Action": ["s3:GetObject", "s3:PutObject"], "Resource": format!("arn:aws:s3:::data/{prefix}*"),
    });
    let policy = json!({ "Version": "2012-10-17", "Statement": [statement] });
    s3.request("PUT", "/data?policy").body(policy.to_string()).ok();
}

/// Waits until `key` gets this `status` for an upload of `object`. A gateway may use its old settings for a second.
#[track_caller]
fn answers(s3: &Gateway, key: &Key, object: &str, status: u16) {
    until(&format!("{} gets {status} for {object}", key.id), DEADLINE, || {
        let request = s3.request("PUT", &format!("/data/{object}")).key(key).body("data");
        (request.send().status == status).then_some(())
    });
}

fn missing(site: &Site, peer: &Site, name: &str) -> (i32, Vec<String>, Value) {
    let outcome = site.operate_mirror(peer, &format!("check {name} -o json")).run();
    let json = outcome.json();
    let codes = json["missing"]
        .as_array()
        .unwrap()
        .iter()
        .map(|gap| gap["code"].as_str().unwrap().to_owned());
    (
        outcome.code(),
        codes.filter(|code| code != "DEFAULT_FULL").collect(),
        json,
    )
}

#[test]
fn two_teams_and_an_application_work_at_the_second_site_and_return() {
    let (mut first, second) = (Site::new(small().start()), Site::new(small().start()));
    let mut s3 = Gateway::start(&first.cluster, &[]);
    second.operate("mkdir /s3");
    for line in [
        "mkdir /projects/a /projects/b /private",
        "quota set /projects/b --entries 3",
        "snapshot schedule set /projects/a daily:7d",
        "admin key grant ann /projects/a --manage --apply",
        "admin key grant ann /private --write --apply",
        "admin key grant bob /projects/b --write --apply",
        "admin key grant eve /projects/a --write --apply",
        "admin key grant joe /projects/a --write --apply",
        "admin key grant kim /projects/b --write --apply",
        "admin key grant peer /s3 --read --apply",
    ] {
        first.operate(line);
    }
    let [ann, bob, eve, joe, kim] =
        ["ann", "bob", "eve", "joe", "kim"].map(|name| first.cluster.issue("client", name, &format!("{name}.key")));
    first.works(&ann, "/projects/a/first");
    s3.create_bucket("data");
    let (app, leaked) = (
        s3.add_key(&["app", "--policy-only"]),
        s3.add_key(&["leaked", "--bucket", "data"]),
    );
    put_policy(&s3, "arn:aws:iam:::user/app", "in/");
    answers(&s3, &app, "in/first", 200);

    for name in MIRRORS {
        second.follow(&first, ("mirror", "Set up"), name, "projects");
    }
    assert_eq!(missing(&second, &first, "projects").1, ["NO_TAKEOVER"]);
    second.follow(&first, ("failover", "Set up"), "projects", "--apply");
    let (code, gaps, _) = missing(&second, &first, "buckets");
    assert_eq!((code, gaps), (4, vec!["TAKEOVER_PENDING".to_owned()]));
    for name in MIRRORS {
        second.follow(&first, ("failover", "Set up"), name, "run");
        second.follow(&first, ("failover", "Set up"), name, "check");
    }
    let (projects, buckets) = (
        missing(&second, &first, "projects").2,
        missing(&second, &first, "buckets").2,
    );
    assert_eq!(
        [
            &projects["quotas"],
            &projects["schedules"],
            &buckets["s3_keys"],
            &buckets["buckets"]
        ],
        [1, 1, 3, 1]
    );
    until("the master has learnt the guests", DEADLINE, || {
        (second.visit(&ann, "whoami").run().code() == 0).then_some(())
    });
    second.refuses(&ann, "/projects/a");
    let keys = || {
        second
            .cluster
            .access()
            .tool(&second.cluster.program("gabion-s3"))
            .arg("keys")
    };
    keys().args(["show", "app"]).run().fails(3, &["no access key app"]);

    // The rehearsal.
    let (names, snapshots) = (second.cluster.names("/"), second.cluster.names("/projects/.snapshot"));
    for name in MIRRORS {
        second.operate_mirror(&first, &format!("rehearse {name}")).run().ok();
    }
    second.works(&ann, "/rehearsal-projects/projects/a/try");
    for line in [
        "rm /rehearsal-projects/projects/a/first",
        "snapshot create /rehearsal-projects/projects/a@try",
    ] {
        second.visit(&ann, line).run().ok();
    }
    second.refuses(&ann, "/rehearsal-projects/projects/b");
    second.refuses(&ann, "/projects/a");
    let (root, program) = (["--root", "/rehearsal-buckets/s3"], second.cluster.program("gabion-s3"));
    keys()
        .args(root)
        .args(["show", "app"])
        .run()
        .fails(3, &["no access key app"]);
    let mut access = second.cluster.access();
    access.key_file = second.cluster.issue("operator", "rehearsal", "rehearsal.key");
    let rehearsed = Gateway::start_with(&second.cluster, access, &program, &root);
    answers(&rehearsed, &app, "in/try", 200);
    answers(&rehearsed, &app, "out/try", 403);
    rehearsed.keys().args(["remove", "app"]).run().ok();
    answers(&rehearsed, &app, "in/try", 403);
    drop(rehearsed);
    for name in MIRRORS {
        second.follow(&first, ("failover", "Rehearse"), name, "--end");
    }
    assert_eq!(
        (second.cluster.names("/"), second.cluster.names("/projects/.snapshot")),
        (names, snapshots)
    );
    assert!(!second.operate("trash list").text().contains("rehearsal"));
    assert_eq!(first.cluster.names("/projects/a"), ["first"]);

    // Eve leaves before the last round, and Joe after it.
    first.operate("admin key withdraw eve /projects/a --apply");
    second.follow(&first, ("failover", "Set up"), "projects", "run");
    first.operate("admin key withdraw joe /projects/a --apply");
    s3.kill();
    first.cluster.kill_all();

    for name in MIRRORS {
        let said = second
            .follow(&first, ("mirror", "Take over"), name, "promote")
            .pop()
            .unwrap();
        assert!(
            said.stderr.contains(&format!("GABION_CLUSTER={}", second.id())),
            "{said}"
        );
    }
    let unset = second.visit(&ann, "ls /projects/a").without("GABION_CLUSTER").run();
    unset.fails(6, &[&format!("GABION_CLUSTER={}", second.id())]);
    second.works(&ann, "/projects/a/second");
    for file in ["1", "2", "3"] {
        second.works(&bob, &format!("/projects/b/{file}"));
    }
    second.visit(&bob, "mkdir /projects/b/4").run().fails(9, &["quota"]);
    assert!(second.operate("snapshot schedule list").text().contains("/projects/a"));
    for (key, directory) in [
        (&ann, "/projects/b"),
        (&ann, "/private"),
        (&ann, "/s3"),
        (&eve, "/projects/a"),
    ] {
        second.refuses(key, directory);
    }
    let away = Gateway::start(&second.cluster, &[]);
    assert_eq!(away.request("GET", "/data/in/first").key(&app).ok().text(), "data");
    answers(&away, &app, "out/second", 403);
    answers(&away, &leaked, "out/second", 200);

    // More access is withdrawn during the outage.
    second.operate("admin key revoke kim --role client --apply");
    second.refuses(&kim, "/projects/b");
    away.keys().args(["remove", "leaked"]).run().ok();
    answers(&away, &leaked, "out/second", 403);
    put_policy(&away, "arn:aws:iam:::user/app", "in/new/");
    answers(&away, &app, "in/new/second", 200);

    first.cluster.start_all();
    first.cluster.wait_ready();
    s3.restart();
    for name in MIRRORS {
        first.follow(&second, ("mirror", "Fail back"), name, "failback");
    }
    answers(&s3, &app, "in/new/home", 200);
    first.works(&ann, "/projects/a/home");
    first.works(&ann, "/private/home");
    assert_eq!(
        first.visit(&bob, "cat /projects/b/3").run().ok().text(),
        "/projects/b/3"
    );
    for (key, directory) in [(&eve, "/projects/a"), (&joe, "/projects/a"), (&kim, "/projects/b")] {
        first.refuses(key, directory);
    }
    assert_eq!(s3.request("GET", "/data/in/new/second").key(&app).ok().text(), "data");
    for (key, object) in [(&app, "in/home"), (&leaked, "out/home")] {
        answers(&s3, key, object, 403);
    }
    second.refuses(&ann, "/projects/a");
    answers(&away, &app, "in/new/late", 403);
    assert_eq!(
        MIRRORS.map(|name| missing(&second, &first, name).0),
        [0, 0],
        "the second site is ready again"
    );
}

#[test]
fn the_mirror_of_one_bucket_hands_over_only_its_own_keys() {
    let (first, second) = (Site::new(small().start()), Site::new(small().start()));
    let (home, away) = (
        Gateway::start(&first.cluster, &["--allow-anonymous"]),
        Gateway::start(&second.cluster, &["--allow-anonymous"]),
    );
    home.create_bucket("data");
    away.create_bucket("local");
    let [own, _] =
        [["own", "--bucket", "data"], ["other", "--bucket", "other"]].map(|arguments| home.add_key(&arguments));
    home.request("PUT", "/data/secret").body("data").ok();
    put_policy(&home, "*", "");
    let run = |site: &Site, peer: &Site, line: &str| {
        site.operate_mirror(peer, &format!("{line} --peer-key-file peer-admin.key"))
            .run()
            .ok()
    };
    run(&second, &first, "create data /s3/data /s3/data");
    run(&second, &first, "run data --once");

    // Without a takeover, the target's operator confirms the policy, but cannot change it.
    let reader = away.add_key(&["reader", "--bucket", "data", "--read-only"]);
    away.request("GET", "/data/secret")
        .key(&reader)
        .fails(403, "AccessDenied");
    away.request("GET", "/data?policy").fails(409, "InvalidBucketState");
    away.request("DELETE", "/data?policy").fails(403, "AccessDenied");
    put_policy(&away, "*", "");
    away.request("GET", "/data/secret").key(&reader).ok();

    // A failback does not pass the old policy off as the new one.
    second.operate("mirror promote data --apply");
    put_policy(&away, "*", "logo");
    run(&first, &second, "failback data --apply");
    until("the gateway has the new settings", DEADLINE, || {
        (home.request("GET", "/data/secret").anonymous().send().status == 403).then_some(())
    });
    home.request("GET", "/data?policy").fails(409, "InvalidBucketState");
    put_policy(&home, "*", "logo");

    run(&second, &first, "takeover data --s3 --apply");
    run(&second, &first, "run data --once");
    let (code, gaps, json) = missing(&second, &first, "data");
    assert_eq!(
        (code, gaps, &json["s3_keys"]),
        (0, vec!["S3_KEY_TOO_WIDE".to_owned()], &json!(1))
    );
    away.request("GET", "/data/secret")
        .key(&own)
        .fails(403, "InvalidAccessKeyId");
    second.operate("mirror promote data --apply");
    answers(&away, &own, "new", 200);
    away.request("GET", "/local").key(&own).fails(403, "AccessDenied");
    away.keys().args(["show", "other"]).run().fails(3, &[]);

    // Only the takeover can carry its removal home.
    away.keys().args(["remove", "own"]).run().ok();
    run(&first, &second, "failback data --apply");
    answers(&home, &own, "new", 403);
}

#[test]
fn the_mirror_of_one_bucket_hands_over_the_keys_that_its_policy_names() {
    let (first, second) = (Site::new(small().start()), Site::new(small().start()));
    let (home, away) = (
        Gateway::start(&first.cluster, &[]),
        Gateway::start(&second.cluster, &[]),
    );
    home.create_bucket("data");
    let [named, _] = ["named", "unnamed"].map(|name| home.add_key(&[name, "--policy-only"]));
    let statement = |prefix: &str| json!({ "Effect": "Allow", "Principal": { "AWS": ["arn:aws:iam:::user/named"] }, "Action": "s3:PutObject", "Resource": format!("arn:aws:s3:::data/{prefix}") });
    // The second resource only looks like a principal.
    let statements = ["in/*", ":user/unnamed"].map(statement);
    let policy = json!({ "Statement": statements });
    home.request("PUT", "/data?policy").body(policy.to_string()).ok();
    for line in [
        "create data /s3/data /s3/data",
        "takeover data --s3 --apply",
        "run data --once",
    ] {
        let line = format!("{line} --peer-key-file peer-admin.key");
        second.operate_mirror(&first, &line).run().ok();
    }
    second.operate("mirror promote data --apply");
    answers(&away, &named, "in/new", 200);
    away.keys().args(["show", "unnamed"]).run().fails(3, &[]);
}

#[test]
fn the_second_site_keeps_each_key_to_its_bucket() {
    let (first, second) = (Site::new(small().start()), Site::new(small().start()));
    let (home, away) = (
        Gateway::start(&first.cluster, &[]),
        Gateway::start(&second.cluster, &[]),
    );
    let [former, present] = ["former", "present"].map(|name| {
        first.operate("mkdir -p /s3/data");
        first.operate("rm -r --now /s3/data");
        home.create_bucket("data");
        home.add_key(&[name, "--bucket", "data"])
    });
    for line in [
        "create data /s3/data /s3/data",
        "takeover data --s3 --apply",
        "run data --once",
    ] {
        let line = format!("{line} --peer-key-file peer-admin.key");
        second.operate_mirror(&first, &line).run().ok();
    }
    second.operate("mirror promote data --apply");
    answers(&away, &present, "new", 200);
    let refused = away.request("GET", "/data/new").key(&former).fails(403, "AccessDenied");
    assert!(refused.one("Message").contains("another bucket"));
}

#[test]
fn an_import_at_the_second_site_ends_a_user_whom_minio_has_disabled() {
    let (first, second) = (Site::new(small().start()), Site::new(small().start()));
    let (id, secret) = ("ann".to_owned(), "from-minio".to_owned());
    let ann = Key { id, secret };
    let import = |s3: &Gateway, day, status: &str| {
        let statement = json!({ "Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"] });
        let files = json!({
            "policies": { "all": { "Version": "2012-10-17", "Statement": [statement] } },
            "users": { "ann": { "secretKey": ann.secret, "status": status } },
            "user_mappings": { "ann": { "policy": "all" } },
        });
        let archive = write_archive(&first.cluster.scratch("iam.zip"), &files, day);
        s3.keys().args(["import", "--apply"]).arg(archive).run().ok();
    };
    let home = Gateway::start(&first.cluster, &[]);
    home.create_bucket("data");
    import(&home, 1, "enabled");
    for line in ["create all /s3 /s3", "takeover all --s3 --apply", "run all --once"] {
        let line = format!("{line} --peer-key-file peer-admin.key");
        second.operate_mirror(&first, &line).run().ok();
    }
    second.operate("mirror promote all --apply");
    let away = Gateway::start(&second.cluster, &[]);
    answers(&away, &ann, "new", 200);
    import(&away, 2, "disabled");
    answers(&away, &ann, "new", 403);
}

#[test]
fn a_mirrored_root_does_not_revive_a_removed_first_key() {
    let (first, second) = (Site::new(small().start()), Site::new(small().start()));
    let secret = first.cluster.path().join("secret");
    std::fs::write(&secret, "a chosen secret").unwrap();
    let start = |site: &Site, root: &str| {
        let arguments = ["--root", root, "--secret-file", secret.to_str().unwrap()];
        Gateway::start(&site.cluster, &arguments)
    };
    let home = start(&first, "/s3");
    home.create_bucket("data");
    home.keys().args(["remove", "gabion"]).run().ok();
    first.operate("mkdir -p /plain/data");
    first.operate("cp -r /s3 /copy");
    assert_ne!(start(&first, "/copy").key.secret, home.key.secret);

    second.operate("mkdir /own");
    for (name, source, target) in [
        ("all", "/s3", "/s3"),
        ("plain", "/plain", "/plain"),
        ("one", "/copy/data", "/own/data"),
    ] {
        for line in [format!("create {name} {source} {target}"), format!("run {name} --once")] {
            let line = format!("{line} --peer-key-file peer-admin.key");
            second.operate_mirror(&first, &line).run().ok();
        }
        second.operate(&format!("mirror promote {name} --apply"));
    }
    for root in ["/s3", "/plain"] {
        let away = start(&second, root);
        away.request("GET", "/")
            .key(&home.key)
            .fails(403, "SignatureDoesNotMatch");
    }
    // The root around the mirror of one bucket is a new one.
    assert_eq!(start(&second, "/own").key.secret, home.key.secret);
}

#[test]
fn a_grant_whose_directory_is_missing_at_the_promotion_does_not_take_one_that_is_restored_in_place() {
    let (first, second) = (Site::new(small().start()), Site::new(small().start()));
    let mirror = |line: &str| {
        let line = format!("{line} --peer-key-file peer-admin.key");
        second.operate_mirror(&first, &line).run().ok();
    };
    first.operate("mkdir /projects/own");
    first.operate("admin key grant ann /projects/own --read --apply");
    let ann = first.cluster.issue("client", "ann", "ann.key");
    first.put("a/secret", b"old");
    mirror("create projects /projects /projects");
    mirror("takeover projects --apply");
    mirror("run projects --once");
    second.operate("snapshot create /projects@old");

    // Ann is granted two later directories, which a round then removes.
    first.operate("rm -r /projects/a");
    first.operate("mkdir /projects/a /projects/b");
    mirror("run projects --once");
    for name in ["a", "b"] {
        second.operate(&format!("admin key grant ann /projects/{name} --read --apply"));
    }
    first.operate("rm -r /projects/a /projects/b");
    mirror("run projects --once");
    second.operate("mirror promote projects --apply");
    until("the master has learnt the guests", DEADLINE, || {
        (second.visit(&ann, "whoami").run().code() == 0).then_some(())
    });

    second.operate("snapshot restore /projects/a@old");
    second.refuses(&ann, "/projects/a");
    // What this site has granted stays with the removed directory, so a copy at its path needs a new grant too.
    second.operate("snapshot restore /projects/a@old --to /projects/b");
    second.refuses(&ann, "/projects/b");
    second.operate("admin key grant ann /projects/b --read --apply");
    assert_eq!(second.visit(&ann, "cat /projects/b/secret").run().ok().text(), "old");
}
