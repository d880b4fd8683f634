//! An access key gets exactly what its own policy allows, until it expires. Keys from MinIO keep their secrets and their rights.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use gabion_tests::s3::{Gateway, Key};
use serde_json::{Value, json};
use zip::write::{SimpleFileOptions, ZipWriter};
use zip::{DateTime, ZipArchive};

use super::{admitted, begin_upload, complete, copy, delete_many, put, put_policy, start, start_alone, statement};

fn allow(actions: &[&str], resource: &str) -> Value {
    json!({ "Effect": "Allow", "Action": actions, "Resource": [format!("arn:aws:s3:::{resource}")] })
}

fn policy(statements: &[Value]) -> Value {
    json!({ "Version": "2012-10-17", "Statement": statements })
}

fn buckets(s3: &Gateway, key: &Key) -> Vec<String> {
    s3.request("GET", "/").key(key).ok().all("Name")
}

#[test]
fn a_key_does_only_what_its_policy_allows() {
    let (cluster, s3) = start(&[]);
    ["homes", "logs"].iter().for_each(|name| s3.create_bucket(name));
    for path in ["/data/k", "/data/secret", "/homes/bob/k", "/logs/k"] {
        put(&s3, path, "bytes");
    }
    let denial = json!({ "Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::*/secret" });
    let own = [
        allow(&["s3:Get*"], "data/*"),
        allow(&["s3:*Object"], "homes/${aws:username}/*"),
        denial,
    ];
    let file = cluster.scratch("policy.json");
    // An editor on Windows has written it.
    std::fs::write(&file, format!("\u{feff}{:#}", policy(&own)).replace('\n', "\r\n")).unwrap();
    let ann = &s3.add_key(&["ann.lee@example.org", "--policy", file.to_str().unwrap()]);
    let home = "/homes/ann.lee%40example.org";
    put_policy(&s3, &[statement("Allow", &ann.id, &["GetObject"], "/secret")]).ok();

    assert_eq!(buckets(&s3, ann), ["data", "homes"]);
    copy(&s3, "data/k", &format!("{home}/k")).key(ann).ok();
    let upload = begin_upload(&s3, &format!("{home}/parts"));
    let part = s3
        .request("PUT", &format!("{upload}&partNumber=1"))
        .body("x")
        .key(ann)
        .ok();
    complete(&s3, &upload, &[&super::part(1, part.header("etag"))])
        .key(ann)
        .ok();
    for request in [
        s3.request("GET", "/data/secret"),
        s3.request("PUT", "/data/k"),
        s3.request("GET", "/data"),
        s3.request("GET", "/logs/k"),
        s3.request("GET", "/homes/bob/k"),
        s3.request("DELETE", "/homes"),
        s3.request("PUT", "/new"),
        copy(&s3, "data/secret", &format!("{home}/k")),
        delete_many(&s3, &["k"]),
    ] {
        request.key(ann).fails(403, "AccessDenied");
    }
    // A denial in the bucket's policy wins too.
    put_policy(&s3, &[statement("Deny", &ann.id, &["GetObject"], "/k")]).ok();
    s3.request("GET", "/data/k").key(ann).fails(403, "AccessDenied");

    let change = || s3.keys().args(["change", &ann.id]);
    std::fs::write(&file, policy(&[allow(&["s3:PutObject"], "*")]).to_string()).unwrap();
    change().arg("--policy").arg(&file).run().ok();
    assert_eq!(buckets(&s3, ann), [""; 0]);
    let everything = [allow(&["s3:ListAllMyBuckets"], "*"), allow(&["s3:PutObject"], "logs/*")];
    std::fs::write(&file, policy(&everything).to_string()).unwrap();
    change().arg("--policy").arg(&file).run().ok();
    assert_eq!(buckets(&s3, ann), ["data", "homes", "logs"]);
    s3.request("GET", &format!("{home}/k"))
        .key(ann)
        .fails(403, "AccessDenied");
    let mut late = admitted(s3.request("PUT", "/logs/late").key(ann).body("x"));
    change().args(["--expires", "2001-01-01"]).run().ok();
    late.write("x");
    late.response().fails(403, "InvalidAccessKeyId");
    s3.request("GET", "/logs/late")
        .key(ann)
        .presigned_2(60)
        .fails(403, "InvalidAccessKeyId");
    change().args(["--expires", "never"]).run().ok();
    s3.request("PUT", "/logs/late").key(ann).ok();

    std::fs::write(&file, policy(&[allow(&["s3:GetObjekt"], "*")]).to_string()).unwrap();
    change().arg("--policy").arg(&file).run().fails(2, &["GetObjekt"]);
}

/// Writes an archive in the format of MinIO 2025-01-20, in which `ann` has these policies.
fn export(path: &Path, of_ann: &str) -> PathBuf {
    let user = |secret: &str, status| json!({ "secretKey": secret, "status": status });
    let service = |parent: &str, limit: Value, expiration| {
        json!({
            "parent": parent, "secretKey": "service-secret", "status": "on",
            "sessionPolicy": limit, "expiration": expiration,
        })
    };
    let mut by_tag = allow(&["s3:GetObject"], "*");
    (by_tag["Effect"], by_tag["Condition"]) = (
        "Deny".into(),
        json!({ "StringEquals": { "s3:ExistingObjectTag/a": "b" } }),
    );
    let never = "1970-01-01T00:00:00Z";
    let files = json!({
        "policies": {
            "data": policy(&[allow(&["s3:GetObject", "s3:ListBucket", "s3:PutObject", "s3:ListenBucketNotification"], "data/*")]),
            "home": policy(&[allow(&["s3:GetObject", "s3:PutObject"], "homes/${aws:username}/*")]),
            "admin": policy(&[json!({ "Effect": "Allow", "Action": ["admin:*"] }), allow(&["s3:*"], "*")]),
            "by-tag": policy(&[by_tag]),
        },
        "users": {
            "ann": user("ann's \"secret\" \\ $1", "enabled"),
            "bob": user("bobs-secret", "enabled"),
            "off": user("offs-secret", "disabled"),
            "out": user("outs-secret", "enabled"),
        },
        "groups": {
            "team": { "status": "enabled", "members": ["ann"] },
            "former": { "status": "disabled", "members": ["out"] },
        },
        "user_mappings": { "ann": { "policy": of_ann }, "bob": { "policy": "admin,by-tag" }, "off": { "policy": "admin" }, "out": { "policy": "admin" } },
        "group_mappings": { "team": { "policy": "data" }, "former": { "policy": "admin" } },
        "svcaccts": {
            "job": service("ann", Value::Null, never),
            "old": service("ann", Value::Null, "2001-01-01T00:00:00Z"),
            "reader": service("ann", policy(&[allow(&["s3:GetObject"], "*")]), never),
            "stopped": service("off", Value::Null, never),
            "x-empty": service("ann", policy(&[]), never),
            "x-orphan": service("former-root", Value::Null, never),
        },
    });
    write_archive(path, &files, 1)
}

/// Writes an archive that MinIO has exported on this `day` of a month.
pub(crate) fn write_archive(path: &Path, files: &Value, day: u8) -> PathBuf {
    let time = DateTime::from_date_and_time(2026, 1, day, 0, 0, 0).unwrap();
    let options = SimpleFileOptions::default()
        .last_modified_time(time)
        .unix_permissions(0o600);
    let mut archive = ZipWriter::new_stream(std::fs::File::create(path).unwrap());
    for name in "policies users groups svcaccts user_mappings group_mappings".split(' ') {
        archive.start_file(format!("iam-assets/{name}.json"), options).unwrap();
        write!(archive, "{}", files[name]).unwrap();
    }
    archive.finish().unwrap();
    path.to_owned()
}

#[test]
fn conditions_bind_forms_too() {
    let (_cluster, s3) = start(&[]);
    for (key, value) in [
        ("aws:Referer", "https://elsewhere/*"),
        ("s3:x-amz-storage-class", "STANDARD"),
    ] {
        let mut denial = statement("Deny", "gabion", &["PutObject"], "/*");
        denial["Condition"] = json!({ "StringLike": { key: value } });
        put_policy(&s3, &[denial]).ok();
        let form = || s3.form("data", "k").condition(json!(["eq", "$key", "k"]));
        form().signed(60).with("x").ok();
        let form = form().fixed("x-amz-storage-class", "STANDARD").signed(60);
        form.with("x")
            .header("referer", "https://elsewhere/page")
            .fails(403, "AccessDenied");
    }
}

#[test]
fn accounts_from_minio_keep_their_secrets_and_gain_no_rights() {
    let (cluster, s3) = start_alone(&[]);
    ["homes", "logs"].iter().for_each(|name| s3.create_bucket(name));
    put(&s3, "/logs/k", "bytes");
    let import = |policies, options: &[&str]| {
        let archive = export(&cluster.scratch("iam.zip"), policies);
        let outcome = s3.keys().args(["import", "--json"]).arg(archive).args(options).run();
        // Bob's denial cannot be enforced.
        assert_eq!(outcome.code(), 2, "{outcome}");
        let report = serde_json::Deserializer::from_slice(&outcome.stdout)
            .into_iter::<Value>()
            .next();
        let keys = report.unwrap().unwrap()["keys"].as_array().unwrap().clone();
        assert!(
            keys[1]["notes"][0].as_str().unwrap().contains("ExistingObjectTag"),
            "{outcome}"
        );
        Vec::from_iter(keys.iter().map(|key| key["action"].as_str().unwrap().to_owned())).join(", ")
    };
    let key = |id: &str, secret: &str| Key {
        id: id.to_owned(),
        secret: secret.to_owned(),
    };
    let ann = &key("ann", "ann's \"secret\" \\ $1");
    let [job, old, reader, stopped] = &["job", "old", "reader", "stopped"].map(|id| key(id, "service-secret"));
    let planned = "add, omit, add, skip (disabled), add, skip (disabled), add, skip (disabled), add, omit";
    assert_eq!(import("home", &[]), planned);
    s3.request("GET", "/").key(ann).fails(403, "InvalidAccessKeyId");
    assert_eq!(import("home", &["--apply"]), planned);

    let shown = s3.keys().args(["show", "ann", "--json"]).run().ok().json();
    assert_eq!(shown["owner"], "ann");

    // MinIO shows only the buckets that a key may list or locate.
    assert_eq!(buckets(&s3, ann), ["data"]);
    s3.request("PUT", "/data/k")
        .header("x-amz-tagging", "a=b")
        .key(ann)
        .ok();
    s3.request("GET", "/data?versions").key(ann).ok();
    s3.request("PUT", "/homes/ann/k").key(job).ok();
    s3.request("GET", "/homes/ann/k").key(reader).ok();
    for (key, method, target) in [
        (ann, "GET", "/logs/k"),
        (ann, "DELETE", "/data/k"),
        (job, "PUT", "/homes/job/k"),
        (reader, "PUT", "/data/k"),
        (&key("x-empty", "service-secret"), "GET", "/data/k"),
        (reader, "GET", "/logs/k"),
    ] {
        s3.request(method, target).key(key).fails(403, "AccessDenied");
    }
    let [bob, off, out] = &["bob", "off", "out"].map(|id| key(id, &format!("{id}s-secret")));
    for refused in [old, stopped, bob, off, out] {
        s3.request("GET", "/data/k")
            .key(refused)
            .fails(403, "InvalidAccessKeyId");
    }
    let settings = s3.keys().args(["show", "ann", "--env"]).run().ok().stdout;
    let script = format!(
        "{}printf %s \"$AWS_SECRET_ACCESS_KEY\"",
        String::from_utf8(settings).unwrap()
    );
    let printed = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
    assert_eq!(printed.stdout, ann.secret.as_bytes());

    assert_eq!(import("home", &["--apply"]), planned.replace("add", "keep"));
    assert_eq!(
        import("", &["--apply"]),
        planned.replacen("add", "update", 1).replace("add", "keep")
    );
    s3.request("PUT", "/homes/ann/k").key(job).fails(403, "AccessDenied");

    // The rights of a key must not outlast a new denial that cannot be enforced.
    s3.request("GET", "/data/k").key(job).ok();
    assert!(import("by-tag", &["--apply"]).starts_with("omit, omit, omit"));
    for refused in [ann, job] {
        s3.request("GET", "/data/k")
            .key(refused)
            .fails(403, "InvalidAccessKeyId");
    }
    s3.keys()
        .args(["change", "reader", "--expires", "2001-01-01"])
        .run()
        .ok();
    import("home", &["--apply"]);
    s3.request("GET", "/data/k").key(job).ok();
    s3.request("GET", "/data/k")
        .key(reader)
        .fails(403, "InvalidAccessKeyId");

    // An edited copy of an imported policy still has its marks.
    let mut narrowed = allow(&["s3:GetObject"], "homes/*");
    narrowed["Sid"] = "ImportedFromMinIO1".into();
    let file = cluster.scratch("narrowed.json");
    std::fs::write(&file, policy(&[narrowed]).to_string()).unwrap();
    s3.keys().args(["change", "ann", "--policy"]).arg(&file).run().ok();
    for _ in 0..2 {
        import("home", &["--apply"]);
        s3.request("GET", "/data/k").key(ann).fails(403, "AccessDenied");
    }
    s3.request("GET", "/homes/ann/k").key(ann).ok();
}

#[test]
fn an_import_brings_back_no_key_that_has_ended() {
    let (cluster, s3) = start_alone(&[]);
    let names = ["ann", "bob", "eve"];
    let import = |day, of_eve, options: &[&str]| {
        let user = |status| json!({ "secretKey": "from-minio", "status": status });
        let users = json!({ "ann": user("enabled"), "bob": user("enabled"), "eve": user(of_eve) });
        let files = json!({
            "policies": { "all": policy(&[allow(&["s3:*"], "*")]) },
            "users": users,
            "groups": { "team": { "status": "enabled", "members": names } },
            "group_mappings": { "team": { "policy": "all" } },
            "user_mappings": {},
            "svcaccts": {},
        });
        let archive = write_archive(&cluster.scratch("iam.zip"), &files, day);
        s3.keys().args(["import", "--apply"]).arg(archive).args(options).run()
    };
    let readers = || {
        let is_reader = |name: &&str| {
            let (id, secret) = ((*name).to_owned(), "from-minio".to_owned());
            s3.request("GET", "/data").key(&Key { id, secret }).send().status == 200
        };
        Vec::from_iter(names.into_iter().filter(is_reader)).join(" ")
    };
    let operator = |line: &str| cluster.operator().args(line.split(' ')).run().ok();

    operator("snapshot create /s3@a");
    import(1, "enabled", &[]).ok();
    assert_eq!(readers(), "ann bob eve");
    s3.keys().args(["remove", "ann"]).run().ok();
    s3.keys().args(["change", "bob", "--owner", "carl"]).run().ok();
    operator("admin key revoke carl --apply");
    operator("snapshot restore /s3@a --delete");
    import(1, "enabled", &[]).ok();
    assert_eq!(readers(), "eve");
    import(1, "enabled", &["--revive", "bob"]).ok();
    assert_eq!(readers(), "bob eve");

    // The second of these imports finds the key disabled already.
    for day in [2, 4] {
        import(day, "disabled", &[]).ok();
    }
    for day in [1, 3] {
        let refused = import(day, "enabled", &[]);
        assert_eq!(refused.code(), 2, "{refused}");
        assert!(refused.to_string().contains("2026-01-04"), "{refused}");
    }
    assert_eq!(readers(), "bob");
    import(9, "enabled", &["--revive", "*"]).ok();
    assert_eq!(readers(), "ann bob eve");

    // The last archive came from a wrong clock.
    import(5, "enabled", &["--allow-older"]).ok();
    import(6, "disabled", &[]).ok();
    assert_eq!(readers(), "ann bob");

    // An old archive gets a new time when somebody packs it again.
    assert_eq!(import(1, "enabled", &[]).code(), 2);
    let mut old = ZipArchive::new(std::fs::File::open(cluster.scratch("iam.zip")).unwrap()).unwrap();
    let repacked = cluster.scratch("repacked.zip");
    let mut new = ZipWriter::new(std::fs::File::create(&repacked).unwrap());
    let time = DateTime::from_date_and_time(2026, 1, 20, 0, 0, 0).unwrap();
    for index in 0..old.len() {
        let mut file = old.by_index(index).unwrap();
        let options = file.options().last_modified_time(time);
        new.start_file(file.name().unwrap().into_owned(), options).unwrap();
        std::io::copy(&mut file, &mut new).unwrap();
    }
    new.finish().unwrap();
    let refused = s3.keys().args(["import", "--apply"]).arg(&repacked).run();
    assert!(refused.to_string().contains("packed again"), "{refused}");
    assert_eq!(readers(), "ann bob");

    // An import that changes nothing supersedes the earlier archives too.
    for day in [7, 9] {
        import(day, "enabled", &[]).ok();
    }
    assert_eq!(import(8, "enabled", &[]).code(), 2);
}

#[test]
fn an_import_into_a_copy_adds_no_key_that_was_removed_from_the_original() {
    let (cluster, s3) = start_alone(&[]);
    let user = json!({ "secretKey": "from-minio", "status": "enabled" });
    let files = json!({
        "policies": { "all": policy(&[allow(&["s3:*"], "*")]) },
        "users": { "ann": user, "bob": user },
        "groups": {},
        "group_mappings": {},
        "user_mappings": { "ann": { "policy": "all" }, "bob": { "policy": "all" } },
        "svcaccts": {},
    });
    let archive = write_archive(&cluster.scratch("iam.zip"), &files, 1);
    let keys = |root: &str| s3.keys().args(["--root", root]);
    let import = |root: &str, options: &[&str]| keys(root).args(["import", "--json"]).arg(&archive).args(options).run();
    import("/s3", &["--apply"]).ok();
    keys("/s3").args(["remove", "ann"]).run().ok();
    for line in ["admin key revoke bob --apply", "cp -r /s3 /copy"] {
        cluster.operator().args(line.split(' ')).run().ok();
    }

    for root in ["/s3", "/copy"] {
        let report = import(root, &["--apply"]).ok();
        assert_eq!(report.json()["keys"][0]["action"], "skip (removed)", "{report}");
        assert_ne!(keys(root).args(["show", "ann"]).run().code(), 0);
    }

    // A revocation counts at every root.
    assert_eq!(import("/copy", &["--apply", "--revive", "*"]).code(), 2);
    keys("/copy").args(["show", "ann"]).run().ok();
    assert_ne!(keys("/copy").args(["show", "bob"]).run().code(), 0);
}
