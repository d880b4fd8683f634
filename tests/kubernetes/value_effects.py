"""Checks that the values of the Helm chart have their effects. It needs no Kubernetes. HELM names the program."""

import json
import os
import subprocess
import tempfile
import threading
import tomllib
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import yaml

CHART = Path(__file__).resolve().parents[2] / "ops/packaging/helm"

# For each value, something other than its default.
CHANGED = {
    "image": "gabion:test",
    "imagePullPolicy": "Always",
    "imagePullSecrets": [{"name": "registry"}],
    "ipv6": True,
    "master.replicas": 5,
    "master.storageClass": "fast",
    "master.size": "21Gi",
    "master.ids": {"2": 9},
    "master.settings": {"cluster": {"trash": "7d", "replicas": 2}},
    "chunkserver.replicas": 4,
    "chunkserver.storageClass": "large",
    "chunkserver.size": "101Gi",
    "chunkserver.settings": {"assume_encrypted": True},
    "gateway.replicas": 6,
    "gateway.tlsSecret": "certificate",
    "gateway.options": ["--allow-anonymous"],
    "backup.schedule": "0 1 * * *",
    "backup.keep": 7,
    "backup.storageClass": "remote",
    "backup.size": "41Gi",
    "driver.name": "files.example.org",
    "driver.root": "/volumes",
    "driver.kubeletDirectory": "/srv/kubelet",
    "driver.keepFor": "2h",
    "driver.storageClass.reclaimPolicy": "Retain",
    "driver.storageClass.parameters": {"uid": 1000, "gid": 2000, "mode": "0770"},
    "driver.storageClass.mountOptions": ["write-back"],
    "driver.sidecars.provisioner": "provisioner:test",
    "driver.sidecars.resizer": "resizer:test",
    "driver.sidecars.snapshotter": "snapshotter:test",
}
# The workloads that each section places, and the CPU and memory that the first one requests by default.
SECTIONS = {
    "master": (["StatefulSet/g-master", "Job/g-keys", "Job/g-rollout"], ("250m", "512Mi")),
    "chunkserver": (["StatefulSet/g-chunkserver"], ("250m", "512Mi")),
    "gateway": (["Deployment/g-gateway"], ("100m", "256Mi")),
    "backup": (["CronJob/g-backup"], None),
    "driver.controller": (["Deployment/g-controller"], ("10m", "32Mi")),
    "driver.node": (["DaemonSet/g-node", "DaemonSet/g-keeper"], ("100m", "256Mi")),
}
for number, (section, (_, requests)) in enumerate(SECTIONS.items(), 1):
    selector = {"kubernetes.io/os": "linux"} if section == "driver.node" else {}
    CHANGED[f"{section}.nodeSelector"] = {**selector, "runs": section}
    CHANGED[f"{section}.tolerations"] = [{"key": section}]
    if requests:
        CHANGED[f"{section}.resources"] = {"requests": {"cpu": number, "memory": f"{number}Gi"}}


class Refused(Exception):
    """Helm has refused the values."""


def render(values, *options):
    """Returns the objects of a release named `g`, by kind and name."""
    command = [os.environ["HELM"], "template", "g", CHART, "--namespace=ns", "--kube-version=1.34.0", *options]
    command += ["--api-versions=snapshot.storage.k8s.io/v1"]
    values = {"image": "any", "gateway.allowHttp": True, **values}
    command += [f"--set-json={name}={json.dumps(value)}" for name, value in values.items()]
    # Helm must not find the cluster of whoever runs the tests.
    with tempfile.TemporaryDirectory() as home:
        result = subprocess.run(command, env={"HOME": home}, capture_output=True, text=True)
    if result.returncode != 0:
        raise Refused(result.stderr)
    return {
        f"{found['kind']}/{found['metadata']['name']}": found for found in yaml.safe_load_all(result.stdout) if found
    }


def pod(workload):
    return workload["spec"].get("jobTemplate", workload)["spec"]["template"]["spec"]


def container(workload):
    return pod(workload)["containers"][0]


def words(workload):
    return " ".join(container(workload)["command"] + container(workload).get("args", [])).split()


def secrets(workload):
    return [volume["secret"]["secretName"] for volume in pod(workload)["volumes"] if "secret" in volume]


class FourChunkservers(BaseHTTPRequestHandler):
    """A Kubernetes API in which the release already has four chunkservers."""

    ANSWERS = {
        "/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.0"},
        "/apis": {"groups": []},
        "/apis/apps/v1": {"resources": [{"name": "statefulsets", "kind": "StatefulSet", "namespaced": True}]},
        "/apis/apps/v1/namespaces/ns/statefulsets/g-chunkserver": {
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "spec": {"replicas": 4},
        },
    }

    def do_GET(self):
        answer = self.ANSWERS.get(self.path.partition("?")[0])
        self.send_response(200 if answer else 404)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    def log_message(self, *_):
        pass


class ValueEffects(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.objects = render(CHANGED)

    def config(self, server, number):
        return tomllib.loads(self.objects[f"ConfigMap/g-{server}"]["data"][f"{number}.toml"])

    def test_pods(self):
        for section, (names, requests) in SECTIONS.items():
            for name in names:
                workload = self.objects[name]
                for field in ["image", "imagePullPolicy"]:
                    self.assertEqual(container(workload)[field], CHANGED[field], name)
                self.assertEqual(pod(workload)["imagePullSecrets"], CHANGED["imagePullSecrets"], name)
                for field in ["nodeSelector", "tolerations"]:
                    self.assertEqual(pod(workload)[field], CHANGED[f"{section}.{field}"], name)
            first = self.objects[names[0]]
            if requests:
                self.assertEqual(container(first)["resources"], CHANGED[f"{section}.resources"], section)
            if f"{section}.replicas" in CHANGED:
                self.assertEqual(first["spec"]["replicas"], CHANGED[f"{section}.replicas"], section)

    def test_claims(self):
        claims = {"backup": self.objects["PersistentVolumeClaim/g-backup"]}
        for server in ["master", "chunkserver"]:
            claims[server] = self.objects[f"StatefulSet/g-{server}"]["spec"]["volumeClaimTemplates"][0]
        for section, claim in claims.items():
            self.assertEqual(claim["spec"]["storageClassName"], CHANGED[f"{section}.storageClass"])
            self.assertEqual(claim["spec"]["resources"]["requests"]["storage"], CHANGED[f"{section}.size"])

    def test_servers(self):
        master, chunkserver = self.config("master", 2), self.config("chunkserver", 4)
        self.assertEqual((master["id"], master["join"]), (9, True))
        self.assertEqual([member["id"] for member in master["members"]], [1, 9, 3, 4, 5])
        self.assertEqual([str(master["cluster"][key]) for key in ["trash", "replicas", "tls"]], ["7d", "2", "require"])
        self.assertEqual((chunkserver["assume_encrypted"], len(chunkserver["masters"])), (True, 5))
        self.assertEqual((master["client_listen"], chunkserver["listen"]), ("[::]:7001", "[::]:7201"))
        self.assertIn("--chunkservers=4", words(self.objects["Job/g-keys"]))

    def test_gateway(self):
        gateway = self.objects["Deployment/g-gateway"]
        for word in ["--listen=[::]:9000", "--allow-anonymous", "--tls-certificate=/run/tls/tls.crt"]:
            self.assertIn(word, words(gateway))
        self.assertIn("certificate", secrets(gateway))

    def test_backup(self):
        backup = self.objects["CronJob/g-backup"]
        self.assertEqual(backup["spec"]["schedule"], CHANGED["backup.schedule"])
        self.assertIn("--keep 7 ", " ".join(words(backup)))

    def test_driver(self):
        name = CHANGED["driver.name"]
        for workload, word in [
            ("Deployment/g-controller", f"--driver-name={name}"),
            ("Deployment/g-controller", "--root=/volumes"),
            ("Deployment/g-controller", "--namespace=files-example-org-volumes"),
            ("DaemonSet/g-node", f"--driver-name={name}"),
            ("DaemonSet/g-node", f"--socket=/srv/kubelet/plugins/{name}/csi.sock"),
            ("DaemonSet/g-keeper", "--wait=2h"),
        ]:
            self.assertIn(word, words(self.objects[workload]))
        images = {found["name"]: found["image"] for found in pod(self.objects["Deployment/g-controller"])["containers"]}
        for sidecar in ["provisioner", "resizer", "snapshotter"]:
            self.assertEqual(images[sidecar], CHANGED[f"driver.sidecars.{sidecar}"])

        self.assertIn(f"CSIDriver/{name}", self.objects)
        self.assertEqual(self.objects[f"VolumeSnapshotClass/{name}"]["driver"], name)
        storage = self.objects[f"StorageClass/{name}"]
        self.assertEqual(storage["provisioner"], name)
        for field in ["reclaimPolicy", "mountOptions"]:
            self.assertEqual(storage[field], CHANGED[f"driver.storageClass.{field}"])
        self.assertEqual([storage["parameters"][key] for key in ["uid", "gid", "mode"]], ["1000", "2000", "0770"])

    def test_one_server_per_node(self):
        for crowded, spread in [("master", "chunkserver"), ("chunkserver", "master")]:
            objects = render({f"{crowded}.onePerNode": False})
            self.assertNotIn("affinity", pod(objects[f"StatefulSet/g-{crowded}"]))
            self.assertIn("podAntiAffinity", pod(objects[f"StatefulSet/g-{spread}"])["affinity"])

    def test_disabled_parts(self):
        for part in ["gateway", "backup", "driver"]:
            objects = render({f"{part}.enabled": False})
            for section, (names, _) in SECTIONS.items():
                for name in names:
                    self.assertEqual(name in objects, not section.startswith(part), f"{name} without the {part}")

    def test_external_cluster(self):
        objects = render({"external.masters": ["m1:7001", "m2:7001"], "external.keySecret": "operator"})
        for section, (names, _) in SECTIONS.items():
            for name in names:
                self.assertEqual(name in objects, section.startswith("driver"), name)
        for name in ["Deployment/g-controller", "DaemonSet/g-node"]:
            self.assertIn({"name": "GABION_MASTERS", "value": "m1:7001,m2:7001"}, container(objects[name])["env"])
        self.assertIn("operator", secrets(objects["Deployment/g-controller"]))

    def test_removed_chunkservers(self):
        api = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), FourChunkservers))
        threading.Thread(target=api.serve_forever).start()
        self.addCleanup(api.shutdown)
        options = ["--dry-run=server", f"--kube-apiserver=http://127.0.0.1:{api.server_port}"]
        # These values leave no object that Helm would have to look up.
        empty = {"external.masters": ["m1:7001"], "driver.enabled": False}
        with self.assertRaisesRegex(Refused, "would stop the chunkserver c4"):
            render(empty, *options)
        render(empty | {"chunkserver.removed": ["c4"]}, *options)


if __name__ == "__main__":
    unittest.main()
