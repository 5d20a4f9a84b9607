#!/usr/bin/env python3
"""Tests the Helm chart: packaging/helm/chart_test.py BIN_DIR [Manifests] [Lifecycle] [NewController]

Needs root and `.ci/install kubernetes apiserver statefulset helm`. Manifests uses a real API server. Lifecycle adds the
real StatefulSet and Job controllers, and runs their pods with fake_node.py. NewController repeats that with the
StatefulSet controller of Kubernetes 1.37. After a failure, the logs stay in the directory that is printed.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
import unittest
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

from control_plane import TIMEOUT, CommandError, ControlPlane, run, wait_for
from fake_node import Node, Pod, create_bridge

CHART = Path(__file__).resolve().parent / "varve"
ROOT = CHART.parents[2]
RELEASED_CHART = ROOT / "dev/released/7470a41/varve-0.2.0.tgz"
MANIFEST = ROOT / "packaging/kubernetes/statefulset.yaml"
ARCHIVE = {
    "archive": {"url": "file:///archive", "lag": "1s", "keySecret": "archive"},
    "extraVolumes": [{"name": "archive", "persistentVolumeClaim": {"claimName": "archive"}}],
    "extraVolumeMounts": [{"name": "archive", "mountPath": "/archive"}],
}
NEW = {"extraArgs": ["--initial-cluster-state=new"]}


class Release(unittest.TestCase):
    """Each test has a release named db, in a new namespace with the restricted Pod Security Standard."""

    api: ControlPlane
    binaries: Path

    def setUp(self) -> None:
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        body = {"metadata": {"generateName": "test-", "labels": labels}}
        self.namespace = json.loads(self.api.request("POST", "/api/v1/namespaces", body))["metadata"]["name"]
        self.values: dict[str, Any] = {"image": {"repository": "registry.example.com/varve"}}
        self.chart = CHART

    def helm(self, *command: str, **values: object) -> str:
        chart = [] if command == ("uninstall",) else [str(self.chart), "--values=-"]
        options = [f"--namespace={self.namespace}", f"--timeout={TIMEOUT}s"]
        return run(os.environ["VARVE_HELM"], *command, "db", *chart, *options, stdin=json.dumps(self.values | values))

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return run("kubectl", f"--namespace={self.namespace}", *arguments, stdin=stdin)

    def secret(self, name: str) -> dict[str, str]:
        return self.api.secret(self.namespace, name)

    def create_claim(self, name: str, annotations: object = None) -> None:
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        claim = {"metadata": {"name": name, "annotations": annotations}, "spec": spec}
        self.api.request("POST", f"/api/v1/namespaces/{self.namespace}/persistentvolumeclaims", claim)


class Manifests(Release):
    def deploy(self, **values: object) -> None:
        self.helm("upgrade", "--install", "--no-hooks", **values)

    def delete_claim(self, name: str) -> None:
        self.kubectl("patch", f"pvc/{name}", '--patch={"metadata":{"finalizers":null}}')
        self.kubectl("delete", f"pvc/{name}")

    def roll_back(self, revision: int) -> None:
        run(os.environ["VARVE_HELM"], "rollback", "db", str(revision), f"--namespace={self.namespace}")

    def rejects(self, cause: str, **values: object) -> None:
        with self.assertRaisesRegex(CommandError, cause) as caught:
            self.deploy(**values)
        for heading, page in re.findall(r'Follow "(.*)" in (\S+\.md)', str(caught.exception)):
            self.assertIn(f"# {heading}\n", (ROOT / page).read_text())

    def stateful_set(self, name: str = "db") -> Any:
        return json.loads(self.api.request("GET", f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/{name}"))

    def objects(self) -> dict[str, str]:
        """Returns the UID of each object except Helm's own records."""
        kinds = "statefulsets,services,secrets,poddisruptionbudgets"
        items = json.loads(self.kubectl("get", kinds, "--selector=owner!=helm", "-ojson"))["items"]
        return {f"{item['kind']}/{item['metadata']['name']}": item["metadata"]["uid"] for item in items}

    def set_pods(self, *states: str) -> None:
        """Stands in for the controllers and the kubelet. Each member is ready, started, down, terminating or missing."""
        base = f"/api/v1/namespaces/{self.namespace}"
        if not self.api.get(self.namespace, "serviceaccounts")["items"]:
            self.api.request("POST", f"{base}/serviceaccounts", {"metadata": {"name": "default"}})
        for pod in self.api.get(self.namespace, "pods")["items"]:
            self.api.request("DELETE", f"{base}/pods/{pod['metadata']['name']}?gracePeriodSeconds=0")
        spec = self.stateful_set()["spec"]["template"]["spec"] | {"nodeName": "node"}
        spec["volumes"].append({"name": "data", "emptyDir": {}})
        for index, state in enumerate(states):
            if state != "missing":
                self.api.request("POST", f"{base}/pods", {"metadata": {"name": f"db-{index}"}, "spec": spec})
                condition = {"type": "Ready", "status": str(state not in ("started", "down"))}
                container = {"name": "varve", "started": state != "down"}
                status = {"conditions": [condition], "containerStatuses": [container]}
                self.api.request("PATCH", f"{base}/pods/db-{index}/status", {"status": status})
            if state == "terminating":
                self.api.request("DELETE", f"{base}/pods/db-{index}")

    def test_an_upgrade_does_not_stop_a_second_member(self) -> None:
        self.deploy()
        change = {"extraArgs": ["--log-level=warn"]}
        for state in ("missing", "terminating", "down"):
            self.set_pods("ready", state, "ready")
            self.rejects("while db-1 is not ready: that would also stop db-2", **change)
        # Renewing the certificates restarts nothing.
        self.deploy()
        self.deploy(updateStrategy="OnDelete", **change)
        self.assertEqual(self.stateful_set()["spec"]["updateStrategy"], {"type": "OnDelete"})
        self.rejects("while db-1 is not ready", **change)
        # The controller starts with the last pod and waits for it, so a bad upgrade can be corrected.
        for tag, states in enumerate([("ready", "ready", "down"), ("down",) * 3, ("ready",) * 3]):
            self.set_pods(*states)
            self.deploy(image={"repository": "varve", "tag": str(tag)})
        self.assertEqual(self.stateful_set()["spec"]["updateStrategy"]["type"], "RollingUpdate")

    def test_an_upgrade_does_not_stop_voters_that_are_not_ready_yet(self) -> None:
        self.deploy()
        change = {"extraArgs": ["--log-level=warn"]}
        for second, third in [("started", "started"), ("started", "missing"), ("terminating", "started")]:
            self.set_pods("ready", second, third)
            self.rejects("while db-1, db-2 are not ready", **change)
        self.set_pods("started", "started", "started")
        self.rejects("while db-0, db-1, db-2 are not ready", **change)
        self.set_pods("ready", "ready", "started")
        self.deploy(**change)

    def test_a_new_pod_is_not_ready_until_dns_caches_have_expired(self) -> None:
        def delay(name: str) -> object:
            [container] = self.stateful_set(name)["spec"]["template"]["spec"]["containers"]
            return container["readinessProbe"].get("initialDelaySeconds")

        for values, seconds in [({}, 40), ({"dnsCacheSeconds": 60}, 70), ({"dnsCacheSeconds": 0}, None)]:
            self.deploy(**values)
            self.assertEqual(delay("db"), seconds)
        self.assertNotIn("initialDelaySeconds", self.helm("template", "--kube-version=1.34.0", members=1, **NEW))
        self.kubectl("apply", "-f", str(MANIFEST))
        self.assertEqual(delay("varve"), 40)

    def test_a_member_has_hours_to_start(self) -> None:
        def timeout(name: str) -> object:
            [container] = self.stateful_set(name)["spec"]["template"]["spec"]["containers"]
            return container["startupProbe"]["periodSeconds"] * container["startupProbe"]["failureThreshold"]

        for values, seconds in [({}, 21600), ({"startupTimeoutSeconds": 600}, 600)]:
            self.deploy(**values)
            self.assertEqual(timeout("db"), seconds)
        self.kubectl("apply", "-f", str(MANIFEST))
        self.assertEqual(timeout("varve"), 21600)

    def test_the_plain_manifest_turns_off_rolling_updates(self) -> None:
        earlier, count = re.subn(r"  updateStrategy:\n(    .*\n)+", "", MANIFEST.read_text())
        self.assertEqual(count, 1)
        self.kubectl("apply", "-f-", stdin=earlier)
        for _ in range(2):
            self.kubectl("apply", "-f", str(MANIFEST))
            self.assertEqual(self.stateful_set("varve")["spec"]["updateStrategy"], {"type": "OnDelete"})

    def test_the_released_chart_is_upgraded_in_place(self) -> None:
        def members() -> object:
            return self.stateful_set()["spec"]["template"]["spec"]["containers"][0]["args"]

        self.chart = RELEASED_CHART
        self.deploy()
        before = self.objects(), members(), self.secret("db-ca")
        self.chart = CHART
        self.rejects("cannot rename db to store", fullnameOverride="store")
        self.set_pods("down", "ready", "ready")
        self.rejects("while db-0 is not ready")
        self.set_pods("ready", "ready", "ready")
        # With --reuse-values, the templates do not get the defaults of new values.
        self.helm("upgrade", "--no-hooks", "--reuse-values")
        self.assertIn('"initialDelaySeconds": 40', json.dumps(self.stateful_set()["spec"]))
        self.kubectl("patch", "statefulset/db", '--patch={"spec":{"updateStrategy":{"rollingUpdate":null}}}')
        self.deploy(updateStrategy="OnDelete")
        self.deploy()
        self.assertEqual((self.objects(), members(), self.secret("db-ca")), before)

    def test_two_clusters_are_dependencies_of_one_chart(self) -> None:
        self.chart = Path(tempfile.mkdtemp(dir=self.api.work))
        shutil.copytree(CHART, self.chart / "charts/varve")
        aliases = ("a", "b")
        dependencies = [{"name": "varve", "version": "*", "alias": a, "condition": f"{a}.enabled"} for a in aliases]
        parent = {"apiVersion": "v2", "name": "app", "version": "1.0.0", "dependencies": dependencies}
        (self.chart / "Chart.yaml").write_text(json.dumps(parent))
        self.values = {a: self.values | {"fullnameOverride": "{{ .Release.Name }}-" + a} for a in aliases}
        self.deploy(b={"enabled": False})
        first = self.objects()
        self.deploy()
        second = self.objects().keys() - first.keys()
        self.assertEqual(second, {name.replace("/db-a", "/db-b") for name in first})
        for name in ("db-a", "db-b"):
            spec = self.stateful_set(name)["spec"]
            self.assertEqual(spec["selector"]["matchLabels"]["app.kubernetes.io/instance"], name)
            self.assertNotRegex(json.dumps(spec), rf"\b(?!{name})db\b")
        self.rejects("cannot rename db-b to db", b=self.values["b"] | {"fullnameOverride": ""})

    def test_the_chart_has_copies_of_the_monitoring_files(self) -> None:
        self.assertEqual([path for path in (ROOT / "packaging").rglob("*") if path.is_symlink()], [])
        for path in (ROOT / "packaging/monitoring").iterdir():
            self.assertEqual((CHART / "monitoring" / path.name).read_text(), path.read_text())

    def test_chart_has_the_workspace_version(self) -> None:
        version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        self.assertIn(f"\nversion: {version}\nappVersion: {version}\n", (CHART / "Chart.yaml").read_text())

    def test_api_server_accepts_every_option(self) -> None:
        self.kubectl("create", "-f", os.environ["VARVE_CRDS"])
        kinds = "certificates,podmonitors,prometheusrules"
        wait_for("the custom resources", lambda: self.kubectl("get", kinds, "-ojson"))
        cert_manager = {"source": "cert-manager", "issuerRef": {"name": "ca"}}
        everything = ARCHIVE | {
            "members": 5,
            "image": {"repository": "example.com/varve", "tag": "1", "pullSecrets": [{"name": "registry"}]},
            "tls": cert_manager | {"caConfigMap": "trust"},
            "auth": {"existingSecret": "123"},
            "storage": {"className": "fast"},
            "archive": {"url": "s3://bucket/a: b", "credentialsSecret": "s3", "keySecret": "age"},
            "monitoring": {"podMonitor": True, "prometheusRule": True, "dashboard": True, "labels": {"team": "x"}},
            "extraArgs": ["--log-level=warn"],
            "extraEnv": [{"name": "AWS_REGION", "value": "eu-west-1"}],
            "podAnnotations": {"a": "b"},
            "serviceAccountName": "archiver",
            "nodeSelector": {"disk": "ssd"},
            "tolerations": [{"operator": "Exists"}],
            "affinity": {"podAntiAffinity": {}},
        }
        cases: list[tuple[dict[str, Any], list[str], list[str]]] = [
            ({}, ["db-root-tls", "db-auth", "PodDisruptionBudget"], ["--archive"]),
            ({"members": 1, "tls": {"source": "none"}, **NEW}, ["db-auth"], ["https", "PodDisruptionBudget"]),
            ({"tls": {"source": "existing"}, "auth": {"enabled": False}}, ["db-member-tls"], ['"Secret"', "db-auth"]),
            ({"tls": cert_manager | {"clientCertAuth": False}}, ['"Certificate"'], ["db-root-tls"]),
            ({"replicas": 5, "tls": {"clientCertAuth": False}}, ["--join-password-file"], ["--join-cert-file"]),
            ({"tls": {"clientCertAuth": False}}, ["ETCD_ROOT_PASSWORD_FILE"], []),
            ({"tls": {"clientCertAuth": False}, "auth": {"enabled": False}}, [], ["ETCD_ROOT_PASSWORD_FILE"]),
            (everything, ["PodMonitor", "VarveNoLeader", "panels", '"team"', "db-4="], ['"Secret"']),
            (everything | {"restore": ["restore"], "clusterToken": "2"}, ["db-restore-4"], ["StatefulSet"]),
        ]
        create = ["create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "-ojson", "-f-"]
        for values, present, absent in cases:
            with self.subTest(values):
                accepted = self.kubectl(*create, stdin=self.helm("template", "--kube-version=1.34.0", **values))
                self.assertEqual([text for text in present + absent if text in accepted], present)

    def test_bad_values_are_rejected(self) -> None:
        self.rejects("members", members=2)
        self.rejects("replicas", replicas=0)
        self.rejects("only to an existing cluster", replicas=5)
        self.rejects("cannot restore with replicas", replicas=5, restore=["restore"], clusterToken="2")
        self.rejects("invalid name", fullnameOverride="a.b")
        self.rejects("enabled=false", enabled=False)
        self.rejects("image.repository", image={})
        self.rejects("issuerRef.name", tls={"source": "cert-manager"})
        self.rejects("clusterToken", restore=["restore"])
        for section, key in [("auth", "enabled"), ("tls", "clientCertAuth"), ("tls", "days"), ("archive", "url")]:
            self.rejects(key, **{section: {key: None}})

    def test_a_template_of_one_member_needs_its_cluster_state(self) -> None:
        template = partial(self.helm, "template", "--kube-version=1.34.0")
        self.assertRaisesRegex(CommandError, "initial-cluster-state=existing", template, members=1)
        self.assertNotIn("db-created", template(members=1, **NEW))
        # Applied together with the pods, the record would keep them from creating the cluster.
        self.assertNotIn("INITIAL_CLUSTER_STATE", template())

    def test_a_large_retention_stays_an_integer(self) -> None:
        rendered = self.helm("template", "--kube-version=1.34.0", autoCompactionRetention=1_000_000)
        self.assertIn('--auto-compaction-retention=1000000"', rendered)

    def test_a_lost_ca_is_replaced_only_on_request(self) -> None:
        self.deploy()
        self.kubectl("delete", "secret/db-ca")
        self.rejects("Restore the Secret db-ca, or delete db-member-tls")
        self.kubectl("delete", "secret/db-member-tls")
        self.deploy()

    def test_a_lost_second_ca_is_replaced_only_on_request(self) -> None:
        both = {"cas": ["initial", "next"]}
        self.deploy(tls=both)
        self.kubectl("patch", "secret/db-ca", '--patch={"data":{"next.key":null}}')
        self.rejects("has next.crt but no next.key", tls=both)
        self.kubectl("patch", "secret/db-ca", '--patch={"data":{"next.crt":null}}')
        self.rejects("trusts a CA that db-ca lacks", tls=both)
        self.deploy()
        self.deploy(tls=both)

    def test_a_changed_password_survives_a_rollback_a_reinstall_and_an_upgrade(self) -> None:
        # A restore runs no auth Job, which could not finish here.
        self.values |= {"restore": ["restore"], "clusterToken": "2"}
        self.helm("install")
        self.kubectl("patch", "secret/db-root-password", '--patch={"stringData":{"password":"new"}}')
        self.roll_back(1)
        self.helm("uninstall")
        for index in range(3):
            self.delete_claim(f"data-db-{index}")
        self.helm("install")
        self.assertEqual(self.secret("db-root-password"), {"password": "new"})
        self.kubectl("annotate", "pvc", "--all", "varve/restore-job-")
        upgrade = json.loads(self.helm("upgrade", "--no-hooks", "-ojson", restore=[]))
        self.assertEqual({hook["name"] for hook in upgrade["hooks"]}, {"db-auth", "db-created"})
        self.assertEqual(self.secret("db-root-password"), {"password": "new"})

    def test_only_pods_of_removed_members_are_dropped(self) -> None:
        self.deploy()
        self.set_pods("ready", "ready", "ready")
        self.deploy(replicas=4)
        template = self.stateful_set()["spec"]["template"]
        self.assertIn("--join=", json.dumps(template))
        self.deploy(replicas=5)
        self.assertEqual(self.stateful_set()["spec"]["template"], template)
        # A pod votes long before its readiness probe begins.
        self.set_pods("ready", "ready", "ready", "started", "started")
        self.rejects("shrink to 3 while db-3 is a member", replicas=3)
        self.set_pods(*["down"] * 5)
        self.rejects("none of the remaining pods is ready", replicas=1)
        self.set_pods("ready", "ready", "ready", "ready", "down")
        self.rejects("shrink to 3 while db-3 is a member", replicas=3)
        self.rejects("shrink to 3 while db-3 is a member", replicas=None)
        self.deploy(replicas=4)
        self.assertEqual(self.stateful_set()["spec"]["replicas"], 4)

    def test_the_founding_members_are_fixed(self) -> None:
        self.deploy()
        self.rejects("from 3 to 5: set replicas", members=5)
        self.rejects("TLS on or off", tls={"source": "none"})
        self.rejects("installed cluster", restore=["restore"], clusterToken="2")
        without_lookups = self.helm("template", "--kube-version=1.34.0", members=1, **NEW)
        with self.assertRaisesRegex(CommandError, r"spec\.volumeClaimTemplates: .*field is immutable"):
            self.kubectl("apply", "--dry-run=server", "-f-", stdin=without_lookups)
        [template] = json.loads(self.kubectl("get", "statefulset/db", "-ojson"))["spec"]["volumeClaimTemplates"]
        self.helm("uninstall")
        self.create_claim("data-db-2", template["metadata"]["annotations"])
        self.rejects("from 3 to 1", members=1)
        self.rejects("data-db-2 exists", restore=["restore"], clusterToken="2")

    def test_members_do_not_start_before_a_restore_has_succeeded(self) -> None:
        self.deploy(restore=["restore"], clusterToken="2")
        self.rejects("db-restore-0 has not succeeded", clusterToken="2")
        self.kubectl("delete", "jobs", "--all")
        self.rejects("data-db-0 has no record", clusterToken="2")
        self.helm("uninstall")
        self.rejects("data-db-0 has no record", clusterToken="2")
        self.kubectl("annotate", "pvc", "--all", "varve/restore-job-")
        self.deploy(clusterToken="2")

    def finish_restore(self, members: int) -> None:
        self.values |= {"members": members, "clusterToken": "2", "storage": {"size": "1Gi"}}
        self.deploy(restore=["restore"])
        jobs = [f"job/db-restore-{index}" for index in range(members)]
        self.kubectl("patch", *jobs, "--subresource=status", '--patch={"status":{"succeeded":1}}')

    def test_a_finished_restore_counts_while_one_of_its_claims_exists(self) -> None:
        self.finish_restore(3)
        self.deploy()
        self.delete_claim("data-db-0")
        self.create_claim("data-db-0")
        self.roll_back(1)
        self.deploy()
        for index in range(3):
            self.delete_claim(f"data-db-{index}")
        self.roll_back(1)
        self.rejects("db-restore-0 has not succeeded")
        self.helm("uninstall")
        self.rejects("data-db-0 has no record")

    def test_a_finished_restore_survives_a_reinstall(self) -> None:
        self.finish_restore(1)
        self.deploy()
        self.helm("uninstall")
        self.deploy()
        self.assertEqual(self.kubectl("get", "statefulsets", "-oname").split(), ["statefulset.apps/db"])

    def test_a_finished_job_does_not_count_for_a_newer_claim(self) -> None:
        self.finish_restore(1)
        self.delete_claim("data-db-0")
        self.rejects("only to helm install", restore=["restore"])
        self.rejects("data-db-0 was deleted")
        time.sleep(1)  # Creation times have a resolution of one second.
        self.roll_back(1)
        self.rejects("data-db-0 was deleted")

    def test_mounted_secrets_survive_a_change_of_tls_values(self) -> None:
        for tls, names in [({"source": "existing"}, ["member", "root"]), ({"clientCertAuth": False}, ["root"])]:
            self.deploy()
            before = [self.secret(f"db-{name}-tls") for name in names]
            self.deploy(tls=tls)
            self.assertEqual([self.secret(f"db-{name}-tls") for name in names], before)

    def test_a_rollback_across_a_ca_rotation_can_be_undone(self) -> None:
        states = {}
        for revision, cas in enumerate([["initial"], ["initial", "next"], ["next", "initial"]], 1):
            notes = self.helm("upgrade", "--install", "--no-hooks", tls={"cas": cas})
            self.assertIn("Do not `helm rollback`", notes)
            states[revision] = self.secret("db-ca")
        for revision in (1, 3):
            self.roll_back(revision)
            self.assertEqual(self.secret("db-ca"), states[revision])

    def test_the_ca_survives_an_upgrade_and_a_reinstall(self) -> None:
        self.deploy()
        ca, member = map(self.secret, ["db-ca", "db-member-tls"])
        self.rejects("CA rotation", tls={"cas": ["next", "initial"]})
        self.deploy(tls={"cas": ["initial", "next"]})
        self.rejects("CA rotation", tls={"cas": ["next"]})
        self.assertNotEqual(self.secret("db-member-tls")["tls.crt"], member["tls.crt"])
        self.helm("uninstall")
        self.deploy()
        self.assertEqual(self.secret("db-member-tls")["ca.crt"], ca["initial.crt"])


class Lifecycle(Release):
    new_statefulset = False

    @classmethod
    def setUpClass(cls) -> None:
        create_bridge()
        cls.addClassCleanup(cls.api.close, keep=len(cls.api.processes))
        cls.api.start_controllers(new_statefulset=cls.new_statefulset)

    def setUp(self) -> None:
        super().setUp()
        self.node = Node(self.api, self.binaries, self.namespace)
        self.addCleanup(self.node.stop)
        self.files = Path(tempfile.mkdtemp(dir=self.api.work))
        self.login: list[str] = []
        self.steps: list[str] = []

    def members(self) -> list[Pod]:
        pods = (self.node.pods.get(pod["metadata"]["uid"]) for pod in self.api.get(self.namespace, "pods")["items"])
        return [pod for pod in pods if pod and pod.container["name"] == "varve" and pod.ready]

    def ctl(self, *arguments: str, member: int = 0) -> str:
        return run(*self.members()[member].command("varvectl", "--command-timeout=60s", *self.login, *arguments))

    def voters(self) -> set[int]:
        members = json.loads(self.ctl("member", "list", "-wjson"))["members"]
        return {member["ID"] for member in members if not member.get("isLearner")}

    def check(self, step: str) -> set[int]:
        """Writes a key, checks that every member has the keys of all steps, and returns the member IDs."""
        size = self.values.get("replicas") or self.values.get("members", 3)
        wait_for(step, lambda: len(self.members()) == size and len(self.voters()) == size)
        self.ctl("put", f"step/{len(self.steps):02}", step)
        self.steps.append(step)
        for member in range(size):
            stored = self.ctl("get", "--prefix", "step/", "--print-value-only", member=member)
            self.assertEqual(stored.splitlines(), self.steps)
        self.assertIn("Authentication Status: true", self.ctl("auth", "status"))
        print(f"  {step}: {[pod.address for pod in self.members()]}", flush=True)
        return self.voters()

    def curl(self, client: Path, port: int) -> str:
        """Connects to db-0 with the certificate and key that are named after `client`."""
        pod, host = self.members()[0], f"db-0.db.{self.namespace}.svc:{port}"
        tls = ["--cacert", f"{pod.root}/etc/varve/ca/ca.crt", "--cert", f"{client}.crt", "--key", f"{client}.key"]
        return run("curl", "-sSf", *tls, "--resolve", f"{host}:{pod.address}", f"https://{host}/version")

    def export_snapshot(self) -> Path:
        """Runs the guide's commands. Port forwarding needs a kubelet, so varvectl runs in the pod's network instead."""
        page = (ROOT / "docs/guide/src/helm.md").read_text()
        block = page.split("## Export a snapshot")[1].split("```sh elsewhere")[1].split("```")[0]
        enter = f"nsenter --net=/run/netns/{self.members()[0].netns}"
        script = f"""cd {tempfile.mkdtemp(dir=self.files)}; PATH={self.binaries}:$PATH
            kubectl() {{ [ $1 != port-forward ] || exec sleep {TIMEOUT} >&- 2>&-; env kubectl -n {self.namespace} "$@"; }}
            varvectl() {{ {enter} varvectl "${{@/:12379/:2379}}"; }}
            {block}
            realpath -e backup.db"""
        return Path(run("bash", "-euo", "pipefail", "-c", script).splitlines()[-1])

    def enable_archive(self) -> None:
        run(self.binaries / "varveutl", "archive", "keygen", self.files / "key")
        self.kubectl("create", "secret", "generic", "archive", f"--from-file={self.files}/key")
        self.create_claim("archive")
        self.values |= ARCHIVE

    def uninstall(self) -> None:
        self.helm("uninstall")
        wait_for("the pods to stop", lambda: not self.node.pods)

    def wipe(self, pod: str) -> None:
        self.kubectl("delete", "pvc", f"data-{pod}")
        self.kubectl("delete", "pod", pod)

    def restore(self, *command: str) -> None:
        self.uninstall()
        selector = "--selector=app.kubernetes.io/instance=db"
        self.kubectl("delete", "pvc", selector)
        self.values["clusterToken"] = "restored"
        self.helm("install", restore=list(command))
        selector += ",app.kubernetes.io/component=restore"
        self.kubectl("wait", "--for=condition=complete", f"--timeout={TIMEOUT}s", "jobs", selector)
        self.helm("upgrade")

    def trust(self, *cas: str) -> None:
        self.values["tls"] = {"cas": cas}
        self.helm("upgrade")
        bundle = {"ca.crt": self.secret("db-member-tls")["ca.crt"]}
        wait_for("the bundle", lambda: all(pod.projected["etc/varve/ca"] == bundle for pod in self.members()))
        # Forces new peer connections to the members that keep running.
        self.kubectl("delete", "pod", "db-2")
        self.check(f"CAs {cas}")

    def test_three_members_with_generated_certificates(self) -> None:
        self.enable_archive()
        self.helm("install")
        original = self.check("install")
        # On a busy host, doctor can also report slow disks and exit with 1.
        doctor = subprocess.run(self.members()[0].command("varvectl", "doctor"), capture_output=True, check=False)
        self.assertIn(b"reachable: 3 of 3", doctor.stdout)
        self.assertIn("varve_certificate_expiry", self.members()[0].http_get("metrics", "/metrics"))
        for suffix in ("crt", "key"):
            (self.files / f"ca.{suffix}").write_text(self.secret("db-ca")[f"initial.{suffix}"])
        run(self.binaries / "varveutl", "certs", "create", self.files, "--client=app")
        app = self.files / "app"
        self.curl(self.members()[0].root / "etc/varve/member/tls", 2380)
        self.assertRaises(CommandError, self.curl, app, 2380)

        status = run(self.binaries / "varveutl", "snapshot", "status", "-wjson", self.export_snapshot())
        self.assertEqual(json.loads(status)["revision"], 2)

        for pod in self.members():
            pod.process.kill()
        self.kubectl("delete", "pods", "--all")
        self.assertEqual(self.check("crash of all pods"), original)

        self.values["extraArgs"] = ["--max-txn-ops=256"]
        self.helm("upgrade")
        self.kubectl("rollout", "status", "statefulset/db")
        self.assertEqual(self.check("rolling update"), original)

        self.wipe("db-0")
        replaced = self.check("wiped volume")
        self.assertEqual(len(replaced - original), 1)

        self.uninstall()
        self.assertRaisesRegex(CommandError, "from 3 to 5", self.helm, "install", members=5)
        self.helm("install")
        self.assertEqual(self.check("reinstall"), replaced)

        running = self.members()[:2]
        self.trust("initial", "next")
        self.trust("next", "initial")
        self.curl(app, 2379)
        self.trust("next")
        self.assertRaises(CommandError, self.curl, app, 2379)
        self.assertEqual(self.members()[:2], running)

    def resize(self, replicas: int) -> set[int]:
        """Follows the guide."""
        [stopped] = re.findall(r"^kubectl wait --for '(.*)' pod db-3", (ROOT / "docs/guide/src/helm.md").read_text(), re.MULTILINE)
        leaving = [f"db-{index}" for index in range(replicas, len(self.members()))]
        for name in reversed(leaving):
            wait_for(f"the removal of {name}", partial(self.ctl, "member", "remove", name))
            self.kubectl("wait", "--for", stopped, f"--timeout={TIMEOUT}s", "pod", name)
        self.values["replicas"] = replicas
        self.helm("upgrade")
        for name in leaving:
            self.kubectl("delete", "pvc", f"data-{name}")
        self.kubectl("rollout", "status", "statefulset/db")
        return self.check(f"{replicas} replicas")

    def test_three_members_grow_and_shrink(self) -> None:
        self.helm("install")
        original = self.check("install")
        self.assertLess(original, self.resize(5))
        running = self.members()[:3]
        self.assertEqual(self.resize(3), original)
        self.assertLess(original, self.resize(4))
        self.assertEqual(self.members()[:3], running)

    def test_one_member_grows_with_a_password_and_never_starts_a_second_cluster(self) -> None:
        self.values |= {"members": 1, "tls": {"clientCertAuth": False}}
        self.helm("install")
        self.login = [f"--user=root:{self.secret('db-root-password')['password']}"]
        self.check("install")
        grown = self.resize(3)
        self.wipe("db-0")
        self.assertEqual(len(self.check("wiped volume") - grown), 1)

    def test_lost_volumes_start_a_new_cluster_only_after_a_reinstall(self) -> None:
        def is_refused() -> bool:
            return any(pod.process.poll() for pod in list(self.node.pods.values()) if pod.container["name"] == "varve")

        self.values["members"] = 1
        for auth in (True, False):
            self.helm("install", auth={"enabled": auth})
            self.assertIn(f"Authentication Status: {str(auth).lower()}", self.ctl("auth", "status"))
            self.wipe("db-0")
            wait_for("the empty member to exit", is_refused)
            self.uninstall()
            self.kubectl("delete", "pvc", "--selector=app.kubernetes.io/instance=db")

    def test_one_plaintext_member_is_restored_as_five_with_tls(self) -> None:
        self.enable_archive()
        self.values |= {"members": 1, "tls": {"source": "none"}}
        self.helm("install")
        self.assertRaisesRegex(CommandError, "user name is empty", self.ctl, "get", "key")
        self.login = [f"--user=root:{self.secret('db-root-password')['password']}"]
        self.check("install")
        self.wipe("db-0")
        self.check("automatic restore")

        self.values |= {"members": 5, "tls": {"clientCertAuth": False}}
        self.restore("restore", "--from=file:///archive")
        self.check("resize")
        self.wipe("db-4")
        self.check("wiped volume")

    def test_existing_secrets_and_a_snapshot_restore(self) -> None:
        member = f"--member=member=*.db.{self.namespace}.svc,db-client.{self.namespace}.svc"
        run(self.binaries / "varveutl", "certs", "create", self.files, member, "--client=root")
        for name in ("member", "root"):
            files = [f"--cert={self.files}/{name}.crt", f"--key={self.files}/{name}.key"]
            self.kubectl("create", "secret", "tls", f"db-{name}-tls", *files)
        self.kubectl("create", "configmap", "db-ca", f"--from-file={self.files}/ca.crt")
        self.kubectl("create", "secret", "generic", "login", "--from-literal=password=a b:$(c)")
        self.create_claim("archive")
        self.values |= ARCHIVE | {"archive": {}}
        self.values |= {"tls": {"source": "existing", "caConfigMap": "db-ca"}, "auth": {"existingSecret": "login"}}
        self.helm("install")
        self.login = ["--user=root:a b:$(c)"]
        self.check("install")
        self.ctl("snapshot", "save", "/archive/saved.db")
        self.values["members"] = 1
        self.restore("snapshot", "restore", "/archive/saved.db")
        self.check("resize")


class NewController(Lifecycle):
    new_statefulset = True

    def test_an_upgrade_just_after_growing_keeps_the_quorum(self) -> None:
        def running() -> set[Pod]:
            return {pod for pod in list(self.node.pods.values()) if pod.container["name"] == "varve" and pod.started}

        self.values["members"] = 1
        self.helm("install")
        self.check("install")
        self.node.delays_readiness = True
        self.values["replicas"] = 3
        self.helm("upgrade")
        wait_for("three voters", lambda: len(running()) == len(self.voters()) == 3)
        voters, ready = running(), set(self.members())
        self.assertEqual(len(ready), 1)

        self.values["extraArgs"] = ["--max-txn-ops=256"]
        self.assertRaisesRegex(CommandError, "while db-1, db-2 are not ready", self.helm, "upgrade")
        self.assertEqual(running(), voters)

        # The control: without the chart's check, the controller stops both new voters, although neither has become ready.
        self.kubectl("rollout", "restart", "statefulset/db")
        wait_for("two voters to stop", lambda: running() & voters <= ready)

        self.node.delays_readiness = False
        self.kubectl("rollout", "status", "statefulset/db")
        self.helm("upgrade")
        self.kubectl("rollout", "status", "statefulset/db")
        self.check("upgrade")


def run_isolated() -> int:
    """Runs this script in private namespaces, with none of the caller's Kubernetes or proxy settings."""
    work = tempfile.mkdtemp(prefix="varve-chart-")
    programs = ("VARVE_HELM", "VARVE_CRDS", "VARVE_KUBERNETES_APISERVER", "VARVE_KUBERNETES_STATEFULSET")
    env = {name: os.environ[name] for name in programs}
    env |= {"PATH": f"{os.environ['VARVE_KUBERNETES']}:{os.environ['PATH']}", "VARVE_CHART_WORK": work}
    env |= {"HOME": work, "KUBECONFIG": f"{work}/kubeconfig"}
    isolate = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
    status = subprocess.call([*isolate, sys.executable, *sys.argv], env=env, umask=0o022)
    if status == 0:
        shutil.rmtree(work)
    else:
        print(f"logs: {work}", file=sys.stderr)
    return status


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    if "VARVE_CHART_WORK" not in os.environ:
        sys.exit(run_isolated())
    run("ip", "link", "set", "lo", "up")
    Release.binaries = Path(sys.argv[1]).resolve()
    lifecycle = {name.partition(".")[0] for name in sys.argv[2:]} != {"Manifests"}
    Release.api = ControlPlane(Release.binaries, Path(os.environ["VARVE_CHART_WORK"]), for_controllers=lifecycle)
    with closing(Release.api):
        everything = ["Manifests", "Lifecycle", "NewController"]
        unittest.main(argv=[sys.argv[0], *sys.argv[2:]], defaultTest=everything, verbosity=2)
