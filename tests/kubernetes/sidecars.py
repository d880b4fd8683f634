"""A stand-in for the standard CSI sidecars, which no distribution packages.

It turns claims and snapshots into calls to the controller's pod. It encodes the messages by their field numbers in the CSI
specification, and so shares nothing with the driver. It does not use the chart's permissions or the sidecars' flags.
"""

import glob
import json
import os
import ssl
import subprocess
import time
import urllib.request

TLS = ssl.create_default_context(cafile="ca.crt")
TLS.load_cert_chain("admin.crt", "admin.key")
CLAIMS = "api/v1/namespaces/default/persistentvolumeclaims"
VOLUMES = "api/v1/persistentvolumes"
SNAPSHOTS = "apis/snapshot.storage.k8s.io/v1/namespaces/default/volumesnapshots"
MODES = {"ReadWriteMany": 5, "ReadWriteOnce": 7}


def api(path, method="GET", body=None):
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    data = body and json.dumps(body).encode()
    request = urllib.request.Request(f"https://10.200.0.1:6443/{path}", data, {"Content-Type": kind}, method=method)
    with urllib.request.urlopen(request, context=TLS) as response:
        return json.load(response)


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def encode(message):
    data = b""
    for tag, value in message.items():
        if isinstance(value, int):
            data += varint(tag << 3) + varint(value)
        elif value is not None:
            value = value.encode() if isinstance(value, str) else encode(value)
            data += varint(tag << 3 | 2) + varint(len(value)) + value
    return data


def fields(data):
    rest = iter(data)

    def number(byte):
        return byte if byte < 128 else byte & 127 | number(next(rest)) << 7

    for key in rest:
        value = number(next(rest))
        yield key >> 3, bytes(next(rest) for _ in range(value)) if key & 7 else value


def decode(data):
    return dict(fields(data))


def call(method, request):
    (socket,) = glob.glob("node*/lib/kubelet/pods/*/volumes/*/socket/csi.sock")
    data = encode(request)
    command = (
        "curl -sS --http2-prior-knowledge --unix-socket csi.sock -H content-type:application/grpc --data-binary @-"
    )
    reply = subprocess.check_output(
        [*command.split(), f"http://localhost/csi.v1.Controller/{method}"],
        input=len(data).to_bytes(5, "big") + data,
        cwd=os.path.dirname(socket),
    )
    if not reply:
        raise OSError(f"{method} has failed; see the controller's log")
    return decode(reply[5:])


def size_of(claim):
    return int(claim["spec"]["resources"]["requests"]["storage"].removesuffix("Mi")) << 20


def volume_of(claim_name):
    return api(f"{CLAIMS}/{claim_name}")["spec"]["volumeName"]


def provision(claim, name):
    match claim["spec"].get("dataSource"):
        case {"kind": "VolumeSnapshot", "name": snapshot}:
            source = {1: {1: api(f"{SNAPSHOTS}/{snapshot}")["status"]["handle"]}}
        case {"name": original}:
            source = {2: {1: volume_of(original)}}
        case _:
            source = None
    (mode,) = claim["spec"]["accessModes"]
    created = call("CreateVolume", {1: name, 2: {1: size_of(claim)}, 3: {2: {}, 3: {1: MODES[mode]}}, 6: source})[1]
    volume, context = decode(created), [decode(entry) for tag, entry in fields(created) if tag == 3]
    parameters = api("apis/storage.k8s.io/v1/storageclasses/gabion")["parameters"]
    secret = {
        key: parameters[f"csi.storage.k8s.io/node-stage-secret-{key}"].replace("${pv.name}", name)
        for key in ("name", "namespace")
    }
    spec = {
        "accessModes": claim["spec"]["accessModes"],
        "capacity": {"storage": f"{volume[1] >> 20}Mi"},
        "claimRef": {key: claim["metadata"][key] for key in ("name", "namespace", "uid")},
        "storageClassName": "gabion",
        "csi": {
            "driver": "gabion",
            "volumeHandle": volume[2].decode(),
            "volumeAttributes": {entry[1].decode(): entry[2].decode() for entry in context},
            "nodeStageSecretRef": secret,
        },
    }
    api(VOLUMES, "POST", {"metadata": {"name": name}, "spec": spec})


def expand(claim, name):
    size = call("ControllerExpandVolume", {1: name, 2: {1: size_of(claim)}})[1]
    change = {"capacity": {"storage": f"{size >> 20}Mi"}}
    api(f"{VOLUMES}/{name}", "PATCH", {"spec": change})
    api(f"{CLAIMS}/{claim['metadata']['name']}/status", "PATCH", {"status": change})


def reconcile():
    volumes = {volume["metadata"]["name"]: volume for volume in api(VOLUMES)["items"]}
    for claim in api(CLAIMS)["items"]:
        name, wanted = f"pvc-{claim['metadata']['uid']}", claim["spec"]["resources"]["requests"]
        if name not in volumes and claim["spec"]["storageClassName"] == "gabion":
            provision(claim, name)
        elif claim["status"].get("capacity", wanted) != wanted:
            expand(claim, name)
    for name, volume in volumes.items():
        if volume["status"]["phase"] == "Released" and volume["spec"].get("storageClassName") == "gabion":
            call("DeleteVolume", {1: name})
            api(f"{VOLUMES}/{name}", "DELETE")
    for snapshot in api(SNAPSHOTS)["items"]:
        if "status" not in snapshot:
            metadata, volume = snapshot["metadata"], volume_of(snapshot["spec"]["source"]["persistentVolumeClaimName"])
            taken = decode(call("CreateSnapshot", {1: volume, 2: f"snapshot-{metadata['uid']}"})[1])
            status = {"handle": taken[2].decode(), "readyToUse": bool(taken[5])}
            api(f"{SNAPSHOTS}/{metadata['name']}", "PATCH", {"status": status})


def define(kind, plural, scope):
    group, schema = "snapshot.storage.k8s.io", {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    definition = {
        "metadata": {"name": f"{plural}.{group}", "annotations": {"api-approved.kubernetes.io": "unapproved"}},
        "spec": {"group": group, "names": {"kind": kind, "plural": plural}, "scope": scope, "versions": [version]},
    }
    api("apis/apiextensions.k8s.io/v1/customresourcedefinitions", "POST", definition)


define("VolumeSnapshot", "volumesnapshots", "Namespaced")
define("VolumeSnapshotClass", "volumesnapshotclasses", "Cluster")
while True:
    try:
        reconcile()
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        print(error, flush=True)
    time.sleep(0.5)
