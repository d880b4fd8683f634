"""Starts other S3 stores on the test's own address, and describes a bucket as boto3 sees it."""

import atexit
import ctypes
import hashlib
import json
import os
import signal
import socket
import subprocess
import time
import urllib.request

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import BotoCoreError, ClientError

HOST, PORT = os.environ["SPARE_ADDRESS"].rsplit(":", 1)
KEY = ("source-key", "source-secret")


def free_port():
    with socket.create_server((HOST, 0)) as server:
        return server.getsockname()[1]


def client(endpoint, key, attempts=1):
    config = Config(
        signature_version="s3v4",
        retries={"total_max_attempts": attempts},
        s3={"addressing_style": "path"},
        read_timeout=300,
    )
    session = boto3.Session(*key, region_name="us-east-1")
    return session.client("s3", endpoint_url=endpoint, config=config)


def start(words, **variables):
    """Runs a store until this script ends, and returns its client once it has stored an object."""
    program, with_parent = os.path.join(os.environ["STORES"], words[0]), ctypes.CDLL(None).prctl
    os.mkdir("data")
    with open("store.log", "w") as log:
        process = subprocess.Popen(
            [program, *words[1:]],
            env=os.environ | variables,
            stdout=log,
            stderr=log,
            preexec_fn=lambda: with_parent(1, signal.SIGKILL),
        )
    atexit.register(process.kill)
    store = client(f"http://{HOST}:{PORT}", KEY)
    while process.poll() is None:
        try:
            if not store.list_buckets()["Buckets"]:
                store.create_bucket(Bucket="ready")
            store.put_object(Bucket="ready", Key="ready", Body=bytes(1 << 20))
            # SeaweedFS can fail a request while it creates the volumes of a new bucket.
            return client(store.meta.endpoint_url, KEY, attempts=8)
        except (BotoCoreError, ClientError):
            time.sleep(0.1)
    with open("store.log") as log:
        raise AssertionError(log.read())


def minio():
    words = ["minio", "server", "--quiet", "--address", f"{HOST}:{PORT}", "data"]
    return start(words, MINIO_ROOT_USER=KEY[0], MINIO_ROOT_PASSWORD=KEY[1], MINIO_BROWSER="off", MINIO_UPDATE="off")


def set_minio_quota(bucket, size):
    url = f"http://{HOST}:{PORT}/minio/admin/v3/set-bucket-quota?bucket={bucket}"
    body = json.dumps({"size": size, "quotatype": "hard"}).encode()
    request = AWSRequest("PUT", url, data=body)
    S3SigV4Auth(Credentials(*KEY), "s3", "us-east-1").add_auth(request)
    urllib.request.urlopen(urllib.request.Request(url, body, dict(request.headers), method="PUT")).close()


def seaweedfs():
    credentials = [{"accessKey": KEY[0], "secretKey": KEY[1]}]
    with open("identities.json", "w") as file:
        json.dump({"identities": [{"name": "admin", "credentials": credentials, "actions": ["Admin"]}]}, file)
    words = ["weed", "server", "-dir=data", f"-ip={HOST}", f"-ip.bind={HOST}", "-s3", "-s3.config=identities.json"]
    words += [f"-s3.port={PORT}", f"-s3.port.grpc={free_port()}", "-s3.port.iceberg=0", "-master.telemetry=false"]
    words += [f"-{part}.port{kind}={free_port()}" for part in ("master", "volume", "filer") for kind in ("", ".grpc")]
    words += ["-master.volumeSizeLimitMB=64", "-volume.max=200", "-volume.minFreeSpace=0", "-master.raftHashicorp"]
    return start([*words, "-filer.localSocket=filer.socket", "-s3.localSocket=s3.socket"])


def optional(call, field, **arguments):
    try:
        return call(**arguments).get(field)
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] in (400, 404, 501), error
        return None


def describe_version(store, bucket, listed):
    name = {"Bucket": bucket, "Key": listed["Key"], "VersionId": listed["VersionId"]}
    read = store.get_object(**name, ChecksumMode="ENABLED")
    fields = [
        "CacheControl",
        "ContentDisposition",
        "ContentEncoding",
        "ContentLanguage",
        "ContentType",
        "ExpiresString",
    ]
    fields += ["ChecksumCRC32", "ChecksumCRC32C", "ChecksumSHA1", "ChecksumSHA256", "ETag", "LastModified"]
    fields += ["ObjectLockMode", "ObjectLockRetainUntilDate"]
    return {field: read.get(field) for field in fields} | {
        "Metadata": {name.lower(): value for name, value in read["Metadata"].items()},
        "IsHeld": read.get("ObjectLockLegalHoldStatus") == "ON",
        "Tags": sorted((tag["Key"], tag["Value"]) for tag in store.get_object_tagging(**name)["TagSet"]),
        "Content": hashlib.sha256(read["Body"].read()).hexdigest(),
        # SeaweedFS can list another ETag than it returns, so only the gateway's listing is checked.
        "Listed": (listed["Size"], listed["ETag"] == read["ETag"] or store.meta.endpoint_url != os.environ["GATEWAY"]),
    }


def describe(store, bucket):
    """Returns the settings of a bucket, and the versions of each key in their order."""
    seen = {
        "?versioning": store.get_bucket_versioning(Bucket=bucket).get("Status"),
        "?lock": optional(store.get_object_lock_configuration, "ObjectLockConfiguration", Bucket=bucket),
        "?tags": optional(store.get_bucket_tagging, "TagSet", Bucket=bucket),
        "?lifecycle": optional(store.get_bucket_lifecycle_configuration, "Rules", Bucket=bucket),
        "?cors": optional(store.get_bucket_cors, "CORSRules", Bucket=bucket),
        "?policy": json.loads(optional(store.get_bucket_policy, "Policy", Bucket=bucket) or "null"),
    }
    # boto3 puts versions and delete markers into two lists, so only pages of one entry show their order.
    # SeaweedFS skips keys between such pages, so each key is listed by itself.
    everything, paginate = (
        store.list_object_versions(Bucket=bucket),
        store.get_paginator("list_object_versions").paginate,
    )
    keys = {listed["Key"] for listed in everything.get("Versions", []) + everything.get("DeleteMarkers", [])}
    for page in (
        page for key in keys for page in paginate(Bucket=bucket, Prefix=key, PaginationConfig={"PageSize": 1})
    ):
        for listed in page.get("Versions", []) + page.get("DeleteMarkers", []):
            time_of = listed["LastModified"] if seen["?versioning"] else listed["LastModified"].replace(microsecond=0)
            version = {
                "Id": listed["VersionId"],
                "IsLatest": listed["IsLatest"] and listed["Key"] not in seen,
                "Time": time_of,
            }
            version |= describe_version(store, bucket, listed) if "ETag" in listed else {}
            seen.setdefault(listed["Key"], []).append(version)
    return seen
