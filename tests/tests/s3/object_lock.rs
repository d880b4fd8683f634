//! No request destroys a locked version, whichever way it was written.

use gabion_tests::s3::{Gateway, Request};
use gabion_tests::{MIB, content};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::{complete, copy, get, put_part, put_policy, set_versioning, start_alone, statement, version_of};

const MODE: &str = "x-amz-object-lock-mode";
const UNTIL: &str = "x-amz-object-lock-retain-until-date";

fn in_days(days: i64) -> String {
    format!("{:.3}", Timestamp::now() + SignedDuration::from_hours(24 * days))
}

fn bypassing(request: Request) -> Request {
    request.header("x-amz-bypass-governance-retention", true)
}

fn configure(s3: &Gateway, period: &str) -> Request {
    s3.request("PUT", "/data?object-lock").body(format!(
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
         <Mode>GOVERNANCE</Mode>{period}</DefaultRetention></Rule></ObjectLockConfiguration>"
    ))
}

fn retain(s3: &Gateway, version: &str, mode: &str, days: i64) -> Request {
    let until = in_days(days);
    let document = format!("<Retention><Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>");
    s3.request("PUT", &format!("{version}&retention")).body(document)
}

#[test]
fn a_retention_in_compliance_mode_can_only_be_extended() {
    let (cluster, s3) = start_alone(&[]);
    configure(&s3, "<Days>9</Days>").fails(409, "InvalidBucketState");
    set_versioning(&s3, "Enabled").ok();
    configure(&s3, "<Days>0</Days>").fails(400, "InvalidArgument");
    configure(&s3, "<Days>1</Days><Years>1</Years>").fails(400, "MalformedXML");
    configure(&s3, "<Days>9</Days>").ok();
    set_versioning(&s3, "Suspended").fails(409, "InvalidBucketState");

    let until = &in_days(2);
    let locked = |request: Request| request.header(MODE, "COMPLIANCE").header(UNTIL, until);
    let write = || locked(s3.request("PUT", "/data/k"));
    for date in [in_days(-1).as_str(), "", "tomorrow"] {
        write().header(UNTIL, date).fails(400, "InvalidArgument");
    }
    let upload = &format!(
        "/data/k?uploadId={}",
        locked(s3.request("POST", "/data/k?uploads")).ok().one("UploadId")
    );
    let form = s3.form("data", "k").condition(json!({ "key": "k" }));
    let writes = [
        write(),
        write().body("short"),
        write().body(content::bytes(1, MIB)),
        locked(copy(&s3, "data/k", "/data/k")).header("x-amz-metadata-directive", "REPLACE"),
        complete(&s3, upload, &[&put_part(&s3, upload, 1, "x")])
            .header(MODE, "GOVERNANCE")
            .header(UNTIL, in_days(1)),
        form.fixed(MODE, "COMPLIANCE").fixed(UNTIL, until).signed(60).with("x"),
    ];
    let mut versions = Vec::from(writes.map(|request| format!("/data/k?versionId={}", version_of(request))));
    let folder = || s3.request("PUT", "/data/folder/");
    versions.push(format!("/data/folder/?versionId={}", version_of(locked(folder()))));
    folder().ok();
    folder().header("x-amz-meta-a", 1).fails(403, "AccessDenied");
    s3.request("DELETE", "/data/folder/").fails(403, "AccessDenied");
    cluster
        .operator()
        .args(["versions", "hold", "/s3/data/folder"])
        .run()
        .fails(2, &["locks only files"]);
    cluster.operator().args(["rm", "--now", "/s3/data/k"]).run().ok();
    for version in &versions {
        let cleared = s3.request("PUT", &format!("{version}&retention")).body("<Retention/>");
        for request in [
            s3.request("DELETE", version),
            cleared,
            retain(&s3, version, "COMPLIANCE", 1),
            retain(&s3, version, "GOVERNANCE", 3),
        ] {
            bypassing(request).fails(403, "AccessDenied");
        }
        let found = get(&s3, version);
        assert_eq!([found.header(MODE), found.header(UNTIL)], ["COMPLIANCE", until]);
        retain(&s3, version, "COMPLIANCE", 3).ok();
        assert!(get(&s3, &format!("{version}&retention")).one("RetainUntilDate") > *until);
    }
    copy(&s3, &versions[1], "/data/copy").ok();
    assert_eq!(
        get(&s3, "/data/copy").header(MODE),
        "GOVERNANCE",
        "a copy gets the default"
    );
}

#[test]
fn the_key_of_a_bucket_can_add_protection_but_not_remove_it() {
    let (_cluster, s3) = start_alone(&[]);
    let limited = &s3.add_key(&["backup", "--bucket", "data"]);
    set_versioning(&s3, "Enabled").ok();
    configure(&s3, "<Years>1</Years>").ok();
    assert_eq!(get(&s3, "/data?object-lock").one("Years"), "1");
    let version = &format!(
        "/data/k?versionId={}",
        version_of(s3.request("PUT", "/data/k").key(limited))
    );
    let delete = || s3.request("DELETE", version);
    let hold = |status: &str| {
        s3.request("PUT", "/data/k?legal-hold")
            .body(format!("<LegalHold><Status>{status}</Status></LegalHold>"))
    };
    for request in [
        delete(),
        retain(&s3, version, "GOVERNANCE", 1),
        configure(&s3, "<Days>1</Days>"),
        set_versioning(&s3, "Suspended"),
    ] {
        bypassing(request).key(limited).fails(403, "AccessDenied");
    }
    delete().fails(403, "AccessDenied");
    retain(&s3, version, "GOVERNANCE", 366).key(limited).ok();
    bypassing(retain(&s3, version, "GOVERNANCE", 1)).ok();

    hold("ON").key(limited).ok();
    hold("OFF").key(limited).fails(403, "AccessDenied");
    assert_eq!(get(&s3, "/data/k?legal-hold").one("Status"), "ON");
    bypassing(delete()).fails(403, "AccessDenied");
    hold("OFF").ok();
    bypassing(delete()).ok();

    let folder = "/data/a/folder/?versionId=null";
    s3.request("PUT", "/data/a/folder/").ok();
    retain(&s3, folder, "GOVERNANCE", 1).key(limited).ok();
    bypassing(s3.request("DELETE", folder))
        .key(limited)
        .fails(403, "AccessDenied");
    bypassing(s3.request("DELETE", folder)).ok();
    s3.request("DELETE", "/data").ok();
}

#[test]
fn a_policy_and_the_cluster_limit_retentions() {
    let (cluster, s3) = start_alone(&[]);
    set_versioning(&s3, "Enabled").ok();
    configure(&s3, "<Days>1</Days>").ok();
    let version = &format!("/data/k?versionId={}", version_of(s3.request("PUT", "/data/k")));
    let locked = |request: Request, days| request.header(MODE, "GOVERNANCE").header(UNTIL, in_days(days));
    let conditional = |effect, who, operator: &str| {
        let mut statement = statement(effect, who, &["PutObjectRetention"], "/*");
        statement["Condition"] = json!({ operator: { "s3:object-lock-remaining-retention-days": 30 } });
        statement
    };
    for (operator, denied) in [
        ("NumericEquals", [false, true, false]),
        ("NumericNotEquals", [true, false, true]),
        ("NumericLessThan", [true, false, false]),
        ("NumericLessThanEquals", [true, true, false]),
        ("NumericGreaterThanEquals", [false, true, true]),
        ("NumericGreaterThan", [false, false, true]),
    ] {
        put_policy(&s3, &[conditional("Deny", "*", operator)]).ok();
        for (days, is_denied) in (29..).zip(denied) {
            let form = s3.form("data", "new").condition(json!({ "key": "new" }));
            for request in [
                bypassing(retain(&s3, version, "GOVERNANCE", days)),
                locked(s3.request("PUT", "/data/new"), days),
                locked(s3.request("POST", "/data/new?uploads"), days),
                locked(copy(&s3, "data/k", "/data/new"), days),
                form.fixed(MODE, "GOVERNANCE")
                    .fixed(UNTIL, &in_days(days))
                    .signed(60)
                    .with("x"),
            ] {
                match is_denied {
                    true => _ = request.fails(403, "AccessDenied"),
                    false => _ = request.ok(),
                }
            }
        }
    }

    let backup = &s3.add_key(&["backup", "--policy-only"]);
    put_policy(&s3, &[conditional("Allow", "backup", "NumericLessThanEquals")]).ok();
    retain(&s3, version, "GOVERNANCE", 30).key(backup).ok();
    retain(&s3, version, "GOVERNANCE", 31)
        .key(backup)
        .fails(403, "AccessDenied");

    let limit = "admin config set cluster.max_retention 40d --apply";
    cluster.operator().args(limit.split(' ')).run().ok();
    retain(&s3, version, "GOVERNANCE", 40).ok();
    retain(&s3, version, "GOVERNANCE", 41).fails(400, "InvalidArgument");
    configure(&s3, "<Days>41</Days>").fails(400, "InvalidArgument");
    let begin = |days| {
        let request = s3.request("POST", "/data/parts?uploads");
        request.header(MODE, "GOVERNANCE").header(UNTIL, in_days(days))
    };
    begin(40).ok();
    begin(41).fails(400, "InvalidArgument");
    let reset = "admin config reset cluster.max_retention --apply";
    cluster.operator().args(reset.split(' ')).run().ok();
    retain(&s3, version, "GOVERNANCE", 41).ok();
}
