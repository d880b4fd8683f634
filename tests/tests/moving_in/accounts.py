"""Gives a real MinIO random users, groups, service accounts and policies, and imports them. The gateway must then refuse exactly the
requests that MinIO refuses, also after some accounts have changed there."""

import base64
import collections
import concurrent.futures
import hashlib
import http.client
import io
import json
import os
import pathlib
import random
import re
import subprocess
import sys
import time
import urllib.parse
import uuid
import zipfile

import stores
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from stores import HOST, KEY, PORT

Store = collections.namedtuple("Store", "url root")
Answer = collections.namedtuple("Answer", "status headers body")
MINIO = Store(f"http://{HOST}:{PORT}", KEY)
GABION = Store(os.environ["GATEWAY"], (os.environ["GATEWAY_ID"], os.environ["GATEWAY_SECRET"]))
BUCKETS = ["data", "data2", "logs"]
KEYS = ["a", "é", "dir/", "dir/a", "private/a"]
TAGS = b"<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>"
VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
OBJECT_ACTIONS = """GetObject GetObject PutObject PutObject DeleteObject DeleteObjectVersion GetObjectVersion GetObjectTagging
    GetObjectVersionTagging PutObjectTagging PutObjectVersionTagging DeleteObjectTagging GetObjectAttributes
    GetObjectVersionAttributes AbortMultipartUpload ListMultipartUploadParts GetObjectLegalHold PutObjectLegalHold
    GetObjectRetention RestoreObject"""
BUCKET_ACTIONS = """ListBucket ListBucket ListBucketVersions ListBucketMultipartUploads GetBucketLocation GetBucketPolicy
    PutBucketPolicy ListAllMyBuckets GetBucketTagging PutBucketTagging GetBucketVersioning PutBucketVersioning CreateBucket
    DeleteBucket GetLifecycleConfiguration ListenBucketNotification"""
ACTIONS = (
    f"{OBJECT_ACTIONS} {BUCKET_ACTIONS} * * * * * * * * Get* Get* Put* List* Delete* *Object *Tagging *Re*".split()
)
# The gateway cannot evaluate this one, so the import must name every account that has it.
BY_TAG = {"StringEquals": {"s3:ExistingObjectTag/k": ["v"]}}
CONDITIONS = [
    {"Bool": {"aws:SecureTransport": ["false"]}},
    {"Bool": {"aws:SecureTransport": ["true"]}},
    {"IpAddress": {"aws:SourceIp": ["127.0.0.0/8"]}},
    {"NotIpAddress": {"aws:SourceIp": ["127.0.0.0/8"]}},
    {"DateLessThan": {"aws:CurrentTime": ["2001-01-01T00:00:00Z"]}},
    {"StringLike": {"aws:Referer": ["*"]}},
    {"StringNotLike": {"aws:Referer": ["shop*"]}},
    {"Null": {"aws:Referer": [True]}},
    {"StringLike": {"aws:username": ["ann*"]}},
    {"StringNotEquals": {"aws:userid": [""]}},
    {"StringEquals": {"s3:prefix": ["", "dir/"]}},
    {"StringLike": {"s3:prefix": ["dir/*", "${aws:username}/*"]}},
    {"ForAllValues:StringNotLike": {"s3:prefix": ["private/*"]}},
    {"ForAnyValue:StringNotEquals": {"s3:prefix": ["dir/"]}},
    {"StringEquals": {"s3:delimiter": ["/"]}},
    {"NumericNotEquals": {"s3:max-keys": ["5"]}},
    {"Null": {"s3:x-amz-storage-class": [True]}},
    {"StringLike": {"s3:x-amz-copy-source": ["/data/*"]}},
]


def send(store, key, method, target, body=b"", headers=()):
    """Sends a request, which is anonymous without a `key`."""
    request = AWSRequest(method, store.url + target, dict(headers), body)
    if body:
        request.headers["Content-MD5"] = base64.b64encode(hashlib.md5(body).digest()).decode()
    if key:
        S3SigV4Auth(Credentials(*key), "s3", "us-east-1").add_auth(request)
    connection = http.client.HTTPConnection(urllib.parse.urlsplit(store.url).netloc)
    connection.request(method, target, body, dict(request.headers))
    with connection.getresponse() as response:
        answer = Answer(response.status, response.headers, response.read())
    connection.close()
    return answer


def as_root(store, *request):
    answer = send(store, store.root, *request)
    assert answer.status < 300, (store.url, request, answer.body)
    return answer


def admin(method, call, body=b"", **query):
    return as_root(MINIO, method, f"/minio/admin/v3/{call}?{urllib.parse.urlencode(query)}", body).body


def create(**files):
    """Creates or changes accounts in MinIO. Its other calls for that need encrypted bodies."""
    with zipfile.ZipFile(buffer := io.BytesIO(), "w") as archive:
        for name, content in files.items():
            archive.writestr(f"iam-assets/{name}.json", json.dumps(content))
    admin("PUT", "import-iam", buffer.getvalue())


def gabion(*words):
    variables = os.environ | {"AWS_ACCESS_KEY_ID": KEY[0], "AWS_SECRET_ACCESS_KEY": KEY[1]}
    return subprocess.run([os.environ["GABION"], *words], env=variables, capture_output=True, text=True, check=False)


def import_keys(*options):
    """Returns the action and the notes for each account."""
    pathlib.Path("iam.zip").write_bytes(admin("GET", "export-iam"))
    options += ("--json", "--apply", "--root-user", KEY[0])
    ran = gabion("serve", "s3", "keys", "import", "iam.zip", *options)
    assert ran.stdout.startswith("{"), ran
    report = {key["access_key_id"]: key for key in json.JSONDecoder().raw_decode(ran.stdout)[0]["keys"]}
    assert ran.returncode == 2 * any(key["action"] == "omit" for key in report.values()), ran
    return report


def exported(archive):
    return zipfile.ZipFile(io.BytesIO(archive)).getinfo("iam-assets/users.json").date_time


def import_bucket(bucket):
    """Returns whether the import has kept the bucket's policy."""
    ran = gabion("import", f"s3://{bucket}", "--endpoint", MINIO.url, "--json", "--quick", "--allow-public", "--apply")
    assert ran.returncode in (0, 8), ran
    findings = [json.loads(line) for line in ran.stdout.splitlines()]
    omitted = [line["text"] for line in findings if line.get("finding") == "omitted" and "policy" in line["subject"]]
    assert all("ExistingObjectTag" in text for text in omitted), omitted
    return not omitted


def path(bucket, key):
    return f"/{bucket}/{urllib.parse.quote(key)}"


def put(store, target):
    """Stores a version with a tag, and returns its id."""
    body = b"" if target.endswith("/") else b"x"
    return as_root(store, "PUT", target, body, {"x-amz-tagging": "k=v"}).headers["x-amz-version-id"]


class World:
    """The accounts of one seed."""

    def __init__(self, seed):
        self.dice, self.seed = random.Random(seed), seed
        self.users = [f"{name}{seed}" for name in ("ann", "anna", "bob", "cyd", "dee")]
        self.groups = [f"group{number}-{seed}" for number in range(3)]
        self.policies = {f"policy{number}-{seed}": None for number in range(8)}
        self.keys = [*KEYS, f"{self.users[0]}/a"]
        self.credentials = []
        for name in self.policies:
            self.set_policy(name)
        members = {group: {"status": "enabled", "members": self.some(self.users, 1, 2)} for group in self.groups}
        create(users={user: self.account(user, status="enabled") for user in self.users}, groups=members)
        create(user_mappings=self.mappings(self.users), group_mappings=self.mappings(self.groups))
        self.services = [f"job{number}-{seed}" for number in range(6)]
        for name in self.services:
            limit = self.dice.choice([None, self.valid_policy(), self.valid_policy()])
            parent = self.dice.choice([*self.users, KEY[0]])
            create(svcaccts={name: self.account(name, accessKey=name, parent=parent, claims={}, sessionPolicy=limit)})
        for store in MINIO, GABION:
            for bucket in BUCKETS:
                put(store, path(bucket, self.keys[-1]))

    def some(self, values, least, most):
        return sorted(set(self.dice.sample(list(values), self.dice.randint(least, most))))

    def account(self, name, **fields):
        self.credentials.append((name, f"secret-{self.dice.getrandbits(32):08x}"))
        return {"secretKey": self.credentials[-1][1], **fields}

    def mappings(self, names):
        choices = [*self.policies, *self.policies, "readonly", "readwrite", "writeonly", "consoleAdmin"]
        return {name: {"policy": ",".join(self.some(choices, 1, 3))} for name in names}

    def statement(self, bucket):
        dice, ends = (
            self.dice,
            ["", "/*", "/*", "/*", "/dir/*", "/dir", "/private/*", "/?", "/??", "/${aws:username}/*"],
        )
        starts = [bucket] if bucket else [*BUCKETS, "*", "*", "data*", "*a", "dat?", "data?"]
        resources = {f"arn:aws:s3:::{dice.choice(starts)}{dice.choice(ends)}" for _ in range(dice.randint(1, 4))}
        statement = {
            "Effect": "Deny" if dice.random() < 0.25 else "Allow",
            # This release of MinIO accepts NotAction, but cannot read such a policy back.
            "Action": [f"s3:{name}" for name in self.some(ACTIONS, 1, 4)],
            "NotResource" if dice.random() < 0.1 else "Resource": sorted(resources),
        }
        if dice.random() < 0.3:
            statement["Condition"] = BY_TAG if dice.random() < 0.02 else dice.choice(CONDITIONS)
            if dice.random() < 0.5:
                statement["Action"] = ["s3:*"]
        if bucket:
            statement["Principal"] = {
                "AWS": [dice.choice(["*", "*", "*", f"arn:aws:iam:::user/{self.users[0]}", self.users[0]])]
            }
        return statement

    def valid_policy(self, bucket=None):
        """Returns a policy that MinIO has accepted. That of a `bucket` is then in force."""
        target = f"/{bucket}?policy=" if bucket else "/minio/admin/v3/add-canned-policy?name=trial"
        policy, count = {"Version": "2012-10-17", "Statement": []}, self.dice.randint(1, 4)
        while len(policy["Statement"]) < count:
            policy["Statement"].append(self.statement(bucket))
            answer = send(MINIO, KEY, "PUT", target, json.dumps(policy).encode())
            if answer.status >= 300:
                assert answer.status != 403, answer.body
                policy["Statement"].pop()
        return policy

    def set_policy(self, name):
        self.policies[name] = self.valid_policy()
        admin("PUT", "add-canned-policy", json.dumps(self.policies[name]).encode(), name=name)

    def change(self):
        """Ends, restricts or restores the access of some accounts."""
        dice, statuses = self.dice, ["enabled", "disabled"]
        for user in self.some(self.users, 1, 2):
            admin("PUT", "set-user-status", accessKey=user, status=dice.choice(statuses))
        for group in self.some(self.groups, 1, 2):
            admin("PUT", "set-group-status", group=group, status=dice.choice(statuses))
        self.set_policy(dice.choice(list(self.policies)))
        user = dice.choice(self.users)
        create(users={user: self.account(user, status="enabled")})
        if dice.random() < 0.5:
            admin("DELETE", "remove-user", accessKey=self.users.pop(dice.randrange(len(self.users))))
        # The account may have gone with its parent.
        send(MINIO, KEY, "DELETE", f"/minio/admin/v3/delete-service-account?accessKey={dice.choice(self.services)}")

    def remove(self):
        for service in self.services:
            send(MINIO, KEY, "DELETE", f"/minio/admin/v3/delete-service-account?accessKey={service}")
        for user in self.users:
            admin("DELETE", "remove-user", accessKey=user)

    def request(self):
        """Returns a method, a target, a body and headers. VERSION stands for a new version of the object."""
        dice = self.dice
        bucket, key = dice.choice(BUCKETS), dice.choice(self.keys)
        file, top = path(bucket, key), f"/{bucket}"
        either = f"{file}?" + dice.choice(["", "versionId=VERSION&"])
        source = path(dice.choice(BUCKETS), dice.choice(["a", "dir/a", "private/a"]))[dice.randrange(2) :]
        upload = dice.choice([{}, {}, {"x-amz-tagging": "k=v"}, {"x-amz-storage-class": "STANDARD"}])
        prefix = dice.choice(
            ["", "prefix=&", "prefix=dir%2F&", "prefix=private%2F&", f"prefix={self.keys[-1][:-2]}%2F&"]
        )
        listing = (
            f"{top}?{prefix}" + dice.choice(["", "delimiter=%2F&"]) + dice.choice(["", "max-keys=5&", "max-keys=6&"])
        )
        named = f"<Object><Key>{key}</Key>{dice.choice(['', '<VersionId>VERSION</VersionId>'])}</Object>"
        settings = "acl location policy tagging versioning lifecycle uploads logging requestPayment object-lock".split()
        on_files = [
            ("PUT", file, "x", upload),
            ("PUT", file, "", {"x-amz-copy-source": source, "x-amz-metadata-directive": "REPLACE"}),
            ("POST", f"{file}?uploads=", "", upload),
            (dice.choice(["GET", "DELETE"]), f"{file}?uploadId={uuid.UUID(int=1)}", "", {}),
            (dice.choice(["GET", "DELETE"]), f"{file}?versionId=VERSION&tagging=", "", {}),
            ("PUT", f"{either}tagging=", TAGS.decode(), {}),
            ("GET", f"{either}{dice.choice(['tagging', 'acl', 'legal-hold', 'retention'])}=", "", {}),
            ("GET", f"{either}attributes=", "", {"x-amz-object-attributes": "ETag"}),
            ("PUT", f"{file}?acl=", "", {"x-amz-acl": "private"}),
            ("PUT", file, "x", {"If-Match": hashlib.md5(b"x").hexdigest()}),
            ("PUT", f"{file}?partNumber=1&uploadId={uuid.UUID(int=1)}", "x", {}),
            ("PUT", f"{file}?versionId=VERSION&legal-hold=", "<LegalHold><Status>OFF</Status></LegalHold>", {}),
            ("DELETE", either, "", {}),
            ("POST", f"{top}?delete=", f"<Delete>{named}</Delete>", {}),
        ]
        # MinIO keeps no versions of a folder.
        choices = (
            [(dice.choice(["GET", "HEAD"]), file, "", {})]
            if key.endswith("/")
            else [
                (dice.choice(["GET", "HEAD"]), either, "", {}),
                (dice.choice(["GET", "HEAD"]), f"{file}.missing", "", {}),
                *on_files,
            ]
        )
        choices += dice.sample(
            [
                ("GET", "/", "", {}),
                ("HEAD", top, "", {}),
                ("GET", listing + dice.choice(["", "list-type=2"]), "", {}),
                ("GET", listing + dice.choice(["list-type=2", "versions="]), "", {}),
                ("GET", f"{top}?{dice.choice(settings)}=", "", {}),
                dice.choice(
                    [
                        ("PUT", f"{top}?acl=", "", {"x-amz-acl": "private"}),
                        ("PUT", f"{top}?tagging=", TAGS.decode(), {}),
                        ("PUT", f"{top}?versioning=", VERSIONING.decode(), {}),
                        ("DELETE", top, "", {}),
                    ]
                ),
            ],
            1 if key.endswith("/") else 6,
        )
        method, target, body, headers = dice.choice(choices)
        referer = dice.choice([{}, {"Referer": "shop"}, {"Referer": "blog"}])
        return file, method, target.rstrip("&?"), body, headers | referer


def outcome(store, key, file, method, target, body, headers):
    """Returns whether `store` refuses a request, or else the buckets that it lists. The `file` ends up as it was."""
    added = [put(store, file)] if "VERSION" in target + body else []
    target, body = (text.replace("VERSION", "".join(added)) for text in (target, body))
    answer = send(store, key, method, target, body.encode(), headers)
    assert answer.status < 500, (store.url, method, target, answer.body)
    text = answer.body.decode()
    if method not in ("GET", "HEAD"):
        added += re.findall("<DeleteMarkerVersionId>(.+?)<", text)
        if "tagging" not in target and "acl" not in target:
            added += answer.headers.get_all("x-amz-version-id", [])
        for upload in re.findall("<UploadId>(.+?)<", text):
            as_root(store, "DELETE", f"{file}?uploadId={upload}")
    for version in set(added):
        as_root(store, "DELETE", f"{file}?versionId={version}")
    if target == "/":
        return sorted(set(re.findall("<Name>(.+?)<", text)) & set(BUCKETS)) or "refused"
    return "refused" if answer.status == 403 or (answer.status == 200 and "<Error>" in text) else "allowed"


def compare(world, count):
    """Imports everything, and sends `count` requests to both stores. Returns how many were refused."""
    policies = {bucket: world.valid_policy(bucket) for bucket in BUCKETS}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        kept = pool.map(import_bucket, BUCKETS)
        report = import_keys()
    has_all_policies, refusals, differences = all(list(kept)), 0, []
    omitted = {name for name, key in report.items() if key["action"] == "omit"}
    assert all("ExistingObjectTag" in report[name]["notes"][0] for name in omitted), report
    # Each credential that ever existed is tried, but most requests go to those that have rights.
    working = [key for key in world.credentials if send(MINIO, key, "GET", "/").status == 200]
    senders = world.credentials * 5 + world.dice.choices([None, None, *working], k=count)
    for key in senders[:count]:
        request = world.request()
        there, here = (outcome(store, key, *request) for store in (MINIO, GABION))
        refusals += there == "refused"
        # Gabion allows no anonymous administration, and the import says so.
        administers = request[1] in ("PUT", "DELETE") and (request[2].count("/") == 1 or "legal-hold" in request[2])
        is_named = key[0] in omitted if key else administers or not has_all_policies
        if there != here and not (is_named and here == "refused"):
            differences.append(f"{key and key[0]} {request[1:]}: {there} by MinIO, {here} by Gabion")
    if differences:
        with zipfile.ZipFile("iam.zip") as archive:
            accounts = [f"{name}: {archive.read(name).decode()}" for name in archive.namelist()]
        sys.exit("\n".join([*accounts, json.dumps(policies), f"seed {world.seed}:", *differences]))
    return refusals


def start():
    stores.minio()
    for bucket in BUCKETS:
        as_root(MINIO, "PUT", f"/{bucket}", b"", {"x-amz-bucket-object-lock-enabled": str(bucket == "logs").lower()})
        as_root(MINIO, "PUT", f"/{bucket}?versioning=", VERSIONING)
        as_root(MINIO, "PUT", f"/{bucket}?tagging=", TAGS)
        for key in KEYS:
            put(MINIO, path(bucket, key))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        assert all(pool.map(import_bucket, BUCKETS))


def random_accounts():
    first, seeds, rounds, count = int(os.environ["SEED"]), int(os.environ["SEEDS"]), 3, 170
    refusals = 0
    for seed in range(first, first + seeds):
        world = World(seed)
        for number in range(rounds):
            if number:
                world.change()
            refusals += compare(world, count)
        world.remove()
    share = refusals / (seeds * rounds * count)
    print(f"MinIO has refused {share:.0%} of {seeds * rounds * count} requests")
    assert 0.05 < share < 0.95


def ended_access():
    """A key that has ended here does not return with an import, and nothing becomes public that could not be published in MinIO."""
    keys = {name: (name, f"secret-of-{name}") for name in ("ann", "bob", "job")}
    everything = {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]}
    denial = {"Effect": "Deny", "Action": ["s3:PutBucketPolicy"], "Resource": ["arn:aws:s3:::data"]}
    create(
        policies={"team": {"Version": "2012-10-17", "Statement": [everything, denial]}},
        users={name: {"secretKey": keys[name][1], "status": "enabled"} for name in ("ann", "bob")},
        svcaccts={"job": {"accessKey": "job", "secretKey": keys["job"][1], "parent": "ann", "claims": {}}},
        user_mappings={name: {"policy": "team"} for name in ("ann", "bob")},
    )

    def readers():
        return [name for name, key in keys.items() if send(GABION, key, "GET", "/data/a").status == 200]

    import_keys()
    assert readers() == ["ann", "bob", "job"] and {key["action"] for key in import_keys().values()} == {"keep"}
    for bucket, status in ("data", 403), ("logs", 200):
        for target in f"/{bucket}?acl=", f"/{bucket}/a?acl=", f"/{bucket}/new":
            assert send(GABION, keys["ann"], "PUT", target, headers={"x-amz-acl": "public-read"}).status == status, (
                target
            )

    assert gabion("serve", "s3", "keys", "remove", "ann").returncode == 0
    assert readers() == ["bob"]
    assert "--revive" in import_keys()["ann"]["notes"][0] and readers() == ["bob"]
    import_keys("--revive", "ann", "--revive", "job")
    assert readers() == ["ann", "bob", "job"]

    # MinIO dates its archives in steps of two seconds.
    older = admin("GET", "export-iam")
    admin("PUT", "set-user-status", accessKey="bob", status="disabled")
    while exported(admin("GET", "export-iam")) == exported(older):
        time.sleep(0.2)
    assert import_keys()["bob"]["action"] == "disable"
    pathlib.Path("older.zip").write_bytes(older)
    refused = gabion("serve", "s3", "keys", "import", "older.zip", "--apply")
    assert "--allow-older" in refused.stderr and readers() == ["ann", "job"], refused
    admin("PUT", "set-user-status", accessKey="bob", status="enabled")
    assert import_keys()["bob"]["action"] == "update"

    # An import from another MinIO leaves these keys alone.
    admin("DELETE", "remove-user", accessKey="bob")
    assert "bob" not in import_keys("--source", "other") and readers() == ["ann", "bob", "job"]
    assert import_keys()["bob"]["action"] == "remove" and readers() == ["ann", "job"]


start()
{scenario.__name__: scenario for scenario in (random_accounts, ended_access)}[sys.argv[1]]()
