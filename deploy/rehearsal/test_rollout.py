"""The chart's rollouts, under the real API server and StatefulSet controller of Kubernetes.

No pod runs here: the test takes the place of the kubelet, and reports which pods are ready.
"""

import json
import os
import shutil
import ssl
import subprocess
import unittest
import urllib.request
from typing import Any

from artifacts import DEPLOY, eventually, new_folder, run

# deploy/check runs the tests in a network of their own, where these ports are free.
SERVER = "https://127.0.0.1:6443"
ETCD = "http://127.0.0.1:2379"
PODS = "/api/v1/namespaces/default/pods"
EVENTS = "/api/v1/namespaces/default/events"
STATEFUL_SET = "/apis/apps/v1/namespaces/default/statefulsets/rejoin"
CONTROLLER = "system:serviceaccount:kube-system:statefulset-controller"


@unittest.skipUnless(shutil.which("kube-apiserver") and shutil.which("etcd"), "needs kube-apiserver and etcd")
class Rollout(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = new_folder()
        self.token = os.urandom(16).hex()
        run("ip", "link", "set", "dev", "lo", "up")
        run("openssl", "genrsa", "-out", self.folder / "accounts.key", "2048")
        (self.folder / "tokens.csv").write_text(f"{self.token},admin,1,system:masters\n")
        self.kubeconfig = self.folder / "kubeconfig"
        config = {
            "clusters": [{"name": "here", "cluster": {"server": SERVER, "insecure-skip-tls-verify": True}}],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "here", "context": {"cluster": "here", "user": "admin"}}],
            "current-context": "here",
        }
        self.kubeconfig.write_text(json.dumps(config))
        self.start(f"etcd --listen-client-urls={ETCD} --advertise-client-urls={ETCD}")
        self.start(
            f"kube-apiserver --etcd-servers={ETCD} --bind-address=127.0.0.1 --advertise-address=192.0.2.1 --cert-dir=."
            " --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24 --token-auth-file=tokens.csv"
            " --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key"
            f" --service-account-issuer={SERVER} --disable-admission-plugins=ServiceAccount"
        )
        eventually(lambda: self.call("GET", "/api/v1/namespaces/default"))
        self.start(
            "kube-controller-manager --kubeconfig=kubeconfig --controllers=statefulset --leader-elect=false"
            " --secure-port=0 --use-service-account-credentials --service-account-private-key-file=accounts.key"
        )

    def start(self, line: str) -> None:
        words = line.split()
        with (self.folder / f"{words[0]}.log").open("w") as log:
            process = subprocess.Popen(words, cwd=self.folder, stdout=log, stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)

    def call(self, method: str, path: str, body: Any = None, user: str | None = None) -> Any:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/merge-patch+json"}
        if user:
            headers["Impersonate-User"] = user
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(SERVER + path, data, headers, method=method)
        tls = urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
        with urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(request, timeout=30) as response:
            return json.load(response)

    def helm(self, *settings: str) -> None:
        options = [f"--set={setting}" for setting in settings]
        run("helm", "upgrade", "--install", "rejoin", DEPLOY / "kubernetes", "--kubeconfig", self.kubeconfig, *options)

    def tags(self) -> list[str]:
        return [pod["spec"]["containers"][0]["image"].split(":")[1] for pod in self.call("GET", PODS)["items"]]

    def wait_for_tags(self, *tags: str) -> None:
        eventually(lambda: self.assertEqual(self.tags(), list(tags)))

    def report(self, pod: int | str, ready: bool) -> None:
        # A time long ago stands for `minReadySeconds`.
        condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": "2020-01-01T00:00:00Z"}
        status = {"status": {"phase": "Running", "conditions": [condition]}}
        self.call("PATCH", f"{PODS}/rejoin-{pod}/status", status)

    def wait_for_available(self, count: int) -> None:
        eventually(lambda: self.assertEqual(self.call("GET", STATEFUL_SET)["status"].get("availableReplicas"), count))

    def assert_guarded(self, pod: int | str) -> None:
        with self.assertRaisesRegex(OSError, "422"):
            self.call("DELETE", f"{PODS}/rejoin-{pod}?dryRun=All", user=CONTROLLER)

    def wait_until_guarded(self, pod: int | str) -> None:
        """The API server loads a policy and its parameters some time after they are stored."""
        eventually(lambda: self.assert_guarded(pod))

    def wait_for_refusal(self, pod: int | str) -> None:
        def was_refused() -> None:
            messages = [event["message"] for event in self.call("GET", EVENTS)["items"]]
            self.assertTrue(any(f"rejoin-{pod} " in text and "the rollout waits" in text for text in messages))

        eventually(was_refused)

    def test_a_rollout_waits_while_a_lower_pod_is_down(self) -> None:
        self.helm("image.tag=old")
        self.wait_for_tags("old", "old", "old")
        self.report(1, ready=True)
        self.report(2, ready=True)
        self.wait_for_available(2)
        self.wait_until_guarded(2)

        self.helm("image.tag=new")
        self.wait_for_refusal(2)
        self.assertEqual(self.tags(), ["old", "old", "old"])

        # A pod that cannot recover is deleted by hand, and comes back updated.
        self.call("DELETE", f"{PODS}/rejoin-0")
        self.wait_for_tags("new", "old", "old")
        self.report(0, ready=True)
        self.wait_for_tags("new", "old", "new")
        self.report(2, ready=True)
        self.wait_for_tags("new", "new", "new")

        # Without the guard, the controller takes a second pod down.
        self.helm("image.tag=newer", "guardRollouts=false")
        self.wait_for_tags("new", "new", "newer")

        # The guard does not keep the cluster from being stopped.
        self.helm("image.tag=newer")
        self.wait_until_guarded(0)
        self.helm("image.tag=newer", "replicas=0")
        self.wait_for_tags()

    def test_zones_are_updated_one_at_a_time(self) -> None:
        zones = ("zones={b,a}", "replicas=2", "founders=1")
        self.helm("image.tag=old", *zones)
        self.wait_for_tags("old", "old", "old", "old")
        for pod in ("a-0", "a-1", "b-0", "b-1"):
            self.report(pod, ready=True)
        self.wait_until_guarded("b-1")

        self.helm("image.tag=new", *zones)
        self.wait_for_refusal("b-1")
        self.wait_for_tags("old", "new", "old", "old")
        self.report("a-1", ready=True)
        self.wait_for_tags("new", "new", "old", "old")
        self.assert_guarded("b-1")

        self.report("a-0", ready=True)
        self.wait_for_tags("new", "new", "old", "new")
        self.report("b-1", ready=True)
        self.wait_for_tags("new", "new", "new", "new")

        # The first zone also waits for a pod of a later one.
        self.helm("image.tag=newer", *zones)
        self.wait_until_guarded("a-1")
        self.assertEqual(self.tags(), ["new", "new", "new", "new"])

        # A paused zone does not hold up the next.
        self.helm("image.tag=newer", "pausedZones={a}", *zones)
        self.report("b-0", ready=True)
        self.wait_for_tags("new", "new", "new", "newer")
