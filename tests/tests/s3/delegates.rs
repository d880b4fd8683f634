//! Service accounts and temporary credentials never have more than their parent has now, and end with it.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use gabion_client::{Client, Config, Settings};
use gabion_protocol::keys::hex;
use gabion_protocol::messages::master::{ProviderAccount, Verdict};
use gabion_protocol::process::wall_ms;
use gabion_tests::s3::{Gateway, Key, Request, Response, encode};
use gabion_tests::skip::skip;
use gabion_tests::{Cluster, DEADLINE, clock, until};
use ring::{digest, hmac};
use serde_json::{Value, json};

use super::{
    admitted, copy, delete_many, put, put_policy, raw, start, start_alone, start_with_clock, start_without_ages,
    statement,
};

const TOKEN: &str = "x-amz-security-token";
const DAY_SECONDS: i64 = 24 * 3600;

fn policy(actions: &[&str], resource: &str) -> String {
    let statement = json!({ "Effect": "Allow", "Action": actions, "Resource": format!("arn:aws:s3:::{resource}") });
    json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string()
}

/// Returns the path of a new file that holds `text`.
fn file(cluster: &Cluster, name: &str, text: &str) -> String {
    let path = cluster.scratch(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

fn assume_role(s3: &Gateway, key: &Key, fields: &[(&str, &str)]) -> Request {
    let fields = String::from_iter(fields.iter().map(|(name, value)| format!("&{name}={}", encode(value))));
    s3.request("POST", "/")
        .key(key)
        .service("sts")
        .header("content-type", "application/x-www-form-urlencoded; charset=utf-8")
        .body(format!("Action=AssumeRole&Version=2011-06-15{fields}"))
}

/// Temporary credentials.
struct Session {
    key: Key,
    token: String,
}

impl Session {
    fn of(response: &Response) -> Self {
        let [id, secret, token] = ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| response.one(name));
        let key = Key { id, secret };
        Self { key, token }
    }

    fn sign(&self, request: Request) -> Request {
        request.key(&self.key).header(TOKEN, &self.token)
    }

    /// Returns what a gateway would have issued with another expiry, given the parent's `secret`.
    fn expiring_at(&self, expires_ms: i64, secret: &str) -> Self {
        let mut content: Value = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(&self.token).unwrap()).unwrap();
        content["expires_ms"] = expires_ms.into();
        let token = BASE64_URL_SAFE_NO_PAD.encode(content.to_string());
        let hash = digest::digest(&digest::SHA256, token.as_bytes());
        let signing_key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        let tag = hmac::sign(&signing_key, format!("gabion session\n{token}").as_bytes());
        let key = Key {
            id: format!("TEMP{}", hex(&hash.as_ref()[..8]).to_ascii_uppercase()),
            secret: hex(&tag.as_ref()[..20]),
        };
        Self { key, token }
    }
}

#[test]
fn temporary_credentials_pause_while_the_provider_refuses_their_owner_and_end_with_a_revocation() {
    let (cluster, s3) = start_alone(&[]);
    put(&s3, "/data/k", "bytes");
    let operator = |line: &str| cluster.operator().args(line.split(' ')).run().ok();
    let key = s3.add_key(&["ann"]);
    let session = Session::of(&assume_role(&s3, &key, &[]).ok());
    let statuses = || {
        let read = || s3.request("GET", "/data/k");
        [read().key(&key), session.sign(read())].map(|request| request.send().status)
    };
    let shown = operator("admin key show ann");
    assert!(shown.stderr.contains("temporary credentials"), "{shown}");

    let config = Config::with_settings(Settings {
        masters: Some(cluster.access().masters),
        key_file: Some(cluster.issue("client", "web", "web.key")),
        wait: None,
    });
    let console = cluster.runtime().block_on(Client::connect(config.unwrap())).unwrap();
    let report = |verdict| {
        let (issuer, subject) = ("provider".to_owned(), "1".to_owned());
        let news = Some((ProviderAccount { issuer, subject }, verdict));
        cluster.runtime().block_on(console.pin_of("ann", news)).unwrap()
    };
    // Nobody has made this key a console yet.
    assert_eq!(report(Verdict::Refused).account, None);
    operator("admin key grant web/group:lab /s3/data --read --apply");
    for (verdict, status) in [(Verdict::Refused, 403), (Verdict::Confirmed, 200)] {
        report(verdict);
        until("the gateway follows the provider", DEADLINE, || {
            (statuses() == [status; 2]).then_some(())
        });
    }

    operator("admin key revoke ann --apply");
    assert_eq!(statuses(), [403; 2]);
}

/// Sends `request`, and checks that its credentials last for `seconds`.
#[track_caller]
fn assert_lasts(request: Request, seconds: i64) {
    let before = wall_ms() / 1000;
    let expiry: jiff::Timestamp = request.ok().one("Expiration").parse().unwrap();
    let issued = expiry.as_second() - seconds;
    assert!((before..=wall_ms() / 1000 + 1).contains(&issued), "{expiry}");
}

#[test]
fn a_service_account_follows_its_parent_and_ends_with_it() {
    // Until an upgrade is finished, the keys are files.
    for is_upgraded in [true, false] {
        let (cluster, s3) = if is_upgraded {
            start_alone(&[])
        } else {
            start_without_ages()
        };
        s3.create_bucket("logs");
        for path in ["/data/k", "/data/ann/k", "/logs/k"] {
            put(&s3, path, "bytes");
        }
        let secret = file(&cluster, "secret", "always the same");
        let add_ann = || s3.add_key(&["ann", "--bucket", "data", "--secret-file", &secret]);
        add_ann();
        let home = file(&cluster, "home.json", &policy(&["s3:*Object"], "*/${aws:username}/*"));
        let whole = &s3.add_key(&["whole", "--parent", "ann"]);
        let reader = &s3.add_key(&["reader", "--parent", "ann", "--read-only"]);
        let narrow = &s3.add_key(&["narrow", "--parent", "ann", "--policy", &home]);
        let status = |method, path, key| s3.request(method, path).key(key).send().status;
        let statuses = |method, path| [whole, reader, narrow].map(|key| status(method, path, key));
        assert_eq!(statuses("GET", "/data/k"), [200, 200, 403]);
        assert_eq!(statuses("PUT", "/data/ann/k"), [200, 403, 200]);
        assert_eq!(statuses("PUT", "/logs/ann/k"), [403; 3]);
        let deeper = s3.keys().args(["add", "deeper", "--parent", "whole"]);
        deeper.run().fails(2, &["service account"]);
        assume_role(&s3, whole, &[]).fails(403, "AccessDenied");

        put_policy(&s3, &[statement("Deny", "whole", &["GetObject"], "/*")]).fails(400, "MalformedPolicy");
        put_policy(&s3, &[statement("Deny", "ann", &["GetObject"], "/ann/*")]).ok();
        assert_eq!(statuses("GET", "/data/ann/k"), [403; 3]);
        let logs = file(&cluster, "logs.json", &policy(&["s3:PutObject"], "logs/*"));
        s3.keys().args(["change", "ann", "--policy", &logs]).run().ok();
        assert_eq!(statuses("GET", "/data/k"), [403; 3]);
        assert_eq!(statuses("PUT", "/logs/ann/k"), [200, 403, 200]);

        let mut late = admitted(s3.request("PUT", "/logs/late").key(whole).body("x"));
        let removed = s3.keys().args(["remove", "ann", "--json"]).run().ok().json();
        assert_eq!(removed["service_accounts"], json!(["narrow", "reader", "whole"]));
        add_ann();
        late.write("x");
        late.response().fails(403, "InvalidAccessKeyId");
        s3.request("GET", "/data/k").key(whole).fails(403, "InvalidAccessKeyId");
        assert!(!s3.keys().arg("list").run().ok().text().contains("whole"));
    }
}

#[test]
fn temporary_credentials_work_on_every_gateway_until_their_parent_is_removed() {
    let (cluster, s3) = start(&[]);
    let other = Gateway::start(&cluster, &[]);
    put(&s3, "/data/k", "bytes");
    let secret = file(&cluster, "secret", "always the same");
    let add_ann = || s3.add_key(&["ann", "--bucket", "data", "--secret-file", &secret]);
    let ann = &add_ann();
    let stored = || s3.keys().args(["list", "--json"]).run().ok().json();
    let before = stored();
    let session = Session::of(&assume_role(&s3, ann, &[]).ok());
    assert_eq!(stored(), before);

    let (key, token) = (&session.key, &session.token);
    let url = format!("/data/k?X-Amz-Security-Token={token}");
    let form = || {
        let form = other.form("data", "sent").condition(json!({ "key": "sent" }));
        form.key(key).fixed(TOKEN, token)
    };
    let statuses = || {
        [
            session.sign(other.request("GET", "/data/k")).send(),
            raw(&other, &other.request("GET", &url).key(key).presigned_head(60)),
            session.sign(other.request("GET", "/data/k")).version_2().send(),
            form().signed(60).with("x").send(),
            form().signed_2(60).with("x").send(),
        ]
        .map(|response| response.status)
    };
    assert_eq!(statuses(), [200, 200, 200, 204, 204]);
    other
        .request("GET", "/data/k")
        .key(key)
        .fails(403, "InvalidAccessKeyId");
    session.sign(other.request("PUT", "/new")).fails(403, "AccessDenied");
    session.sign(assume_role(&s3, key, &[])).fails(403, "AccessDenied");
    let prolonged = session.expiring_at(i64::MAX, &key.secret);
    prolonged
        .sign(other.request("GET", "/data/k"))
        .fails(403, "SignatureDoesNotMatch");

    session.sign(other.request("DELETE", "/data/sent")).ok();
    let audit = cluster
        .operator()
        .args("admin audit -o json --path /s3/data/sent".split(' '));
    let audit = audit.run().ok().text();
    assert!(audit.contains(&format!("ann via {}", key.id)), "{audit}");

    s3.keys().args(["remove", "ann"]).run().ok();
    assert_eq!(statuses(), [403; 5]);
    add_ann();
    assert_eq!(statuses(), [403; 5]);
}

#[test]
fn a_session_policy_only_narrows() {
    let (_cluster, s3) = start(&[]);
    s3.create_bucket("logs");
    for path in ["/data/k", "/data/open/k", "/logs/k"] {
        put(&s3, path, "bytes");
    }
    let session = |key, policy: &str| Session::of(&assume_role(&s3, key, &[("Policy", policy)]).ok());
    let narrow = session(&s3.key, &policy(&["s3:*Object"], "data/open/*"));
    narrow.sign(copy(&s3, "data/open/k", "/data/open/copy")).ok();
    assert_eq!(narrow.sign(s3.request("GET", "/")).ok().all("Name"), ["data"]);
    for request in [
        s3.request("GET", "/data/k"),
        s3.request("GET", "/data/open/absent"),
        s3.request("GET", "/data"),
        s3.request("GET", "/logs/k"),
        s3.request("PUT", "/new"),
        s3.request("DELETE", "/data?policy"),
        copy(&s3, "data/k", "/data/open/copy"),
    ] {
        narrow.sign(request).fails(403, "AccessDenied");
    }
    let deleted = narrow.sign(delete_many(&s3, &["k", "open/copy"])).ok();
    assert_eq!(deleted.all("Code"), ["AccessDenied"]);

    let reader = s3.add_key(&["reader", "--bucket", "data", "--read-only"]);
    let wide = session(&reader, &policy(&["s3:*"], "*"));
    wide.sign(s3.request("GET", "/data/k")).ok();
    assert_eq!(wide.sign(s3.request("GET", "/")).ok().all("Name"), ["data"]);
    for (method, path) in [("PUT", "/data/k"), ("GET", "/logs/k")] {
        wide.sign(s3.request(method, path)).fails(403, "AccessDenied");
    }
}

#[test]
fn a_session_policy_cannot_choose_the_rules_of_minio_for_its_parent() {
    let (cluster, s3) = start(&[]);
    let own = file(&cluster, "locate.json", &policy(&["s3:GetBucketLocation"], "*"));
    let parent = s3.add_key(&["ann", "--policy", &own]);
    let marked = json!({ "Sid": "ImportedFromMinIO1", "Effect": "Allow", "Action": "s3:*", "Resource": "*" });
    let marked = json!({ "Version": "2012-10-17", "Statement": [marked] }).to_string();
    let session = Session::of(&assume_role(&s3, &parent, &[("Policy", marked.as_str())]).ok());
    for request in [
        s3.request("GET", "/").key(&parent),
        session.sign(s3.request("GET", "/")),
    ] {
        assert_eq!(request.ok().all("Name"), Vec::<String>::new());
    }
}

#[test]
fn a_denial_still_binds_a_key_that_has_become_a_service_account() {
    let (_cluster, s3) = start(&[]);
    for path in ["/data/k", "/data/private/k"] {
        put(&s3, path, "bytes");
    }
    let _standalone = s3.add_key(&["job"]);
    put_policy(&s3, &[statement("Deny", "job", &["GetObject"], "/private/*")]).ok();
    s3.keys().args(["remove", "job"]).run().ok();
    let job = s3.add_key(&["job", "--parent", "gabion"]);
    s3.request("GET", "/data/k").key(&job).ok();
    s3.request("GET", "/data/private/k")
        .key(&job)
        .fails(403, "AccessDenied");
    s3.request("GET", "/data/private/k").ok();
}

#[test]
fn assume_role_checks_its_request() {
    let (_cluster, s3) = start(&[]);
    assert_lasts(assume_role(&s3, &s3.key, &[]), 3600);
    assert_lasts(assume_role(&s3, &s3.key, &[("DurationSeconds", "900")]), 900);
    let (all, long) = (
        policy(&["s3:*"], "*"),
        policy(&["s3:*"], &format!("data/{}", "k".repeat(2000))),
    );
    for fields in [
        &[("DurationSeconds", "899")][..],
        &[("DurationSeconds", "31536001")],
        &[("DurationSeconds", "soon")],
        &[("Policy", "{}")],
        &[("Policy", long.as_str())],
        &[("Policy", all.as_str()), ("Policy", all.as_str())],
        &[("PolicyArns.member.1.arn", "arn:aws:iam::aws:policy/ReadOnlyAccess")],
    ] {
        assume_role(&s3, &s3.key, fields).fails(400, "InvalidParameterValue");
    }
    let request = || assume_role(&s3, &s3.key, &[]);
    request()
        .body("Action=GetSessionToken&Version=2011-06-15")
        .fails(400, "InvalidParameterValue");
    request().body("Action=AssumeRole").fails(400, "MissingParameter");
    request().anonymous().fails(403, "AccessDenied");
    request().service("s3").fails(400, "AuthorizationHeaderMalformed");
    // A proxy could otherwise drop the policy.
    request()
        .header("x-amz-content-sha256", "UNSIGNED-PAYLOAD")
        .fails(403, "AccessDenied");
    let expired = s3.add_key(&["expired", "--expires", "2001-01-01"]);
    assume_role(&s3, &expired, &[]).fails(403, "AccessDenied");
}

#[test]
fn a_wrong_clock_prolongs_no_credentials() {
    if let Some(why) = clock::missing() {
        return skip("a_wrong_clock_prolongs_no_credentials", &why);
    }
    let (cluster, s3) = start_alone(&[]);
    put(&s3, "/data/k", "bytes");
    let behind = start_with_clock(&cluster, "-40d");
    let read = || behind.request("GET", "/data/k").age(40 * DAY_SECONDS);
    let session = Session::of(&assume_role(&s3, &s3.key, &[]).ok());
    session.sign(read()).ok();
    let expired = session.expiring_at(wall_ms() - 1000, &s3.key.secret);
    expired.sign(s3.request("GET", "/data/k")).fails(400, "ExpiredToken");
    expired.sign(read()).fails(400, "ExpiredToken");
    let key = s3.add_key(&["expired", "--expires", &jiff::Timestamp::now().to_string()]);
    read().key(&key).fails(403, "InvalidAccessKeyId");

    read().presigned_2(41 * DAY_SECONDS).ok();
    read().presigned_2(3600).fails(403, "AccessDenied");
    raw(&behind, &read().presigned_head(3600)).fails(403, "AccessDenied");
    let form = |seconds| {
        let form = behind.form("data", "posted").condition(json!({ "key": "posted" }));
        form.signed(seconds).with("bytes")
    };
    form(3600).ok();
    form(-1).fails(403, "AccessDenied");

    let ahead = start_with_clock(&cluster, "+40d");
    let ask = |days: i64| {
        let seconds = (days * DAY_SECONDS).to_string();
        assume_role(&ahead, &s3.key, &[("DurationSeconds", seconds.as_str())]).age(-40 * DAY_SECONDS)
    };
    ask(1).fails(503, "ServiceUnavailable");
    let expiry: jiff::Timestamp = ask(50).ok().one("Expiration").parse().unwrap();
    assert!(expiry.as_second() < wall_ms() / 1000 + 51 * DAY_SECONDS, "{expiry}");

    let deny_reads = |operator: &str, days: i64| {
        let mut denial = statement("Deny", "*", &["GetObject"], "/*");
        let seconds = wall_ms() / 1000 + days * DAY_SECONDS;
        denial["Condition"] = json!({ operator: { "aws:EpochTime": seconds } });
        put_policy(&s3, &[denial]).ok();
    };
    deny_reads("DateGreaterThan", -1);
    read().fails(403, "AccessDenied");
    deny_reads("DateLessThan", 1);
    let early = ahead.request("GET", "/data/k").age(-40 * DAY_SECONDS);
    early.fails(403, "AccessDenied");
    deny_reads("DateGreaterThan", 1);
    read().ok();
}
