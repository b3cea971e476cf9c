"""The Helm chart: its manifests fit the schemas of Kubernetes, and its pods run from the image."""

import dataclasses
import functools
import math
import os
import re
import shutil
import ssl
import unittest
import urllib.request

import yaml

from artifacts import DEPLOY, eventually, new_folder, run, version
from containers import ClusterTest, Container, Credentials, add_host

CHART = DEPLOY / "kubernetes"
RELEASE, NAMESPACE = "rejoin", "stores"
# The oldest that the chart accepts and the validator knows, and the newest.
KUBERNETES_VERSIONS = ("1.32", "1.37")
METRICS_TOKEN = os.urandom(16).hex()
EVERY_OPTION = (
    "replicas=5,image.tag=next,imagePullSecrets[0].name=registry,secrets.keys=a,secrets.trust=b,storage.className=fast,"
    "env.REJOIN_SHARDS=4,podAnnotations.team=shop,nodeSelector.disk=ssd,tolerations[0].operator=Exists,oneNodePerMachine=false,"
    "zones={east},pausedZones={east}"
)


def render(*options):
    return run("helm", "template", RELEASE, CHART, "--namespace", NAMESPACE, "--kube-version", KUBERNETES_VERSIONS[0], *options)


def manifests_with(values):
    """Helm reads the numbers of a file in another way than those of --set."""
    file = new_folder() / "values.yaml"
    file.write_text(yaml.safe_dump(values))
    return {(found["kind"], found["metadata"]["name"]): found for found in yaml.safe_load_all(render("--values", file))}


@functools.cache
def manifests():
    return manifests_with({"replicas": 4, "env": {"REJOIN_METRICS_TLS": True, "REJOIN_HINTS_MAX": 2000000}})


def container_with(values):
    return manifests_with(values)["StatefulSet", RELEASE]["spec"]["template"]["spec"]["containers"][0]


@functools.cache
def busybox_root():
    """Takes the place of the init container's image."""
    root = new_folder()
    (root / "bin").mkdir()
    shutil.copy(shutil.which("busybox"), root / "bin")
    for library in re.findall(r"/\S+", run("sh", "-c", f"ldd {root}/bin/busybox 2>/dev/null || true")):
        run("install", "-D", library, f"{root}{library}")
    run("chroot", root, "/bin/busybox", "--install", "-s", "/bin")
    return root


class Pod:
    """One pod of the StatefulSet, with what the kubelet would give it."""

    def __init__(self, ordinal, credentials):
        stateful_set = manifests()["StatefulSet", RELEASE]["spec"]
        self.spec = stateful_set["template"]["spec"]
        [self.container] = self.spec["containers"]
        self.name = f"{RELEASE}-{ordinal}"
        self.host = f"{self.name}.{stateful_set['serviceName']}.{NAMESPACE}.svc.cluster.local"
        self.network = add_host(self.host)
        secrets = secrets_of(self, credentials)
        claims = [{"name": claim["metadata"]["name"]} for claim in stateful_set["volumeClaimTemplates"]]
        self.volumes = {volume["name"]: self.make_volume(volume, secrets) for volume in self.spec["volumes"] + claims}

    def make_volume(self, volume, secrets):
        """Root owns every volume; the pod reaches it through `fsGroup`."""
        folder = new_folder()
        secret = volume.get("secret")
        for name, text in (secrets[secret["secretName"]] if secret else {}).items():
            (folder / name).write_text(text)
            (folder / name).chmod(secret["defaultMode"])
        run("chgrp", "--recursive", self.spec["securityContext"]["fsGroup"], folder)
        folder.chmod(0o2775)
        return folder

    def environment(self, container):
        variables = {}
        for variable in container["env"]:
            if "resourceFieldRef" in variable.get("valueFrom", {}):
                kind, resource = variable["valueFrom"]["resourceFieldRef"]["resource"].split(".")
                value = str(math.ceil(float(container["resources"][kind][resource])))
            elif "valueFrom" in variable:
                value = {"metadata.name": self.name}[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            else:
                value = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], variable["value"])
            variables[variable["name"]] = value
        return variables

    def mounts(self, container):
        return {
            mount["mountPath"]: (self.volumes[mount["name"]], "ro" if mount.get("readOnly") else "rw")
            for mount in container["volumeMounts"]
        }

    def start(self, test):
        user = tuple(self.spec["securityContext"][field] for field in ("runAsUser", "runAsGroup"))
        for init in self.spec["initContainers"]:
            environment = {"PATH": "/bin"} | self.environment(init)
            test.start(Container(busybox_root(), self.network, init["command"], environment, user, self.mounts(init))).wait()
        main = Container.of_image(self.network, self.container["args"], self.environment(self.container), self.mounts(self.container))
        self.node = test.start(dataclasses.replace(main, user=user))

    def get(self, scheme, port_name, path, headers=None):
        [port] = [port["containerPort"] for port in self.container["ports"] if port["name"] == port_name]
        request = urllib.request.Request(f"{scheme}://{self.host}:{port}{path}", headers=headers or {})
        # The kubelet does not verify the certificate either.
        tls = urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
        with urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(request, timeout=10) as response:
            return response.read().decode()

    def passes(self, probe):
        request = self.container[probe]["httpGet"]
        eventually(lambda: self.get(request.get("scheme", "HTTP").lower(), request["port"], request["path"]))


def secrets_of(pod, credentials):
    """The two secrets of docs/deploy.md, as far as one pod reads them."""
    files = {file.name: file.read_text() for file in credentials.of_node(pod.name, pod.host).iterdir()}
    keys = {name: text for name, text in files.items() if name.startswith(pod.name)}
    trust = {name: text for name, text in files.items() if name not in keys}
    return {
        f"{RELEASE}-keys": keys | {"join-token": credentials.join_token, "metrics-token": METRICS_TOKEN},
        f"{RELEASE}-trust": trust | {"access.toml": credentials.access},
    }


class Chart(unittest.TestCase):
    def test_the_manifests_fit_the_schemas(self):
        run("helm", "lint", "--strict", "--kube-version", KUBERNETES_VERSIONS[0], CHART)
        for kubernetes, text in zip(KUBERNETES_VERSIONS, (render(), render("--set", EVERY_OPTION))):
            file = new_folder() / "manifests.yaml"
            file.write_text(text)
            report = run("kubernetes-validate", "--strict", "--kubernetes-version", kubernetes, file)
            self.assertEqual(report.count("passed for resource"), len(manifests()), report)

    def test_the_services_and_the_budget_select_the_pods(self):
        stateful_set = manifests()["StatefulSet", RELEASE]["spec"]
        labels = stateful_set["template"]["metadata"]["labels"]
        headless = manifests()["Service", stateful_set["serviceName"]]["spec"]
        budget = manifests()["PodDisruptionBudget", RELEASE]["spec"]
        for selector in (headless["selector"], manifests()["Service", RELEASE]["spec"]["selector"], budget["selector"]["matchLabels"]):
            self.assertLessEqual(selector.items(), labels.items())
        self.assertTrue(headless["publishNotReadyAddresses"])

    def test_large_numbers_keep_their_digits(self):
        values = {"env": {"REJOIN_CACHE_BYTES": 268435456}, "image": {"tag": 20270131}, "podAnnotations": {"build": 3000000}}
        spec = manifests_with(values | {"storage": {"size": 21474836480}})["StatefulSet", RELEASE]["spec"]
        [container] = spec["template"]["spec"]["containers"]
        self.assertIn({"name": "REJOIN_CACHE_BYTES", "value": "268435456"}, container["env"])
        self.assertEqual(container["image"], "rejoin:20270131")
        self.assertEqual(spec["template"]["metadata"]["annotations"], {"build": "3000000"})
        self.assertEqual(spec["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"], "21474836480")

    def test_probes_use_tls_when_the_node_does_and_pass_on_a_full_disk(self):
        for setting, scheme in ((None, "HTTP"), (False, "HTTP"), ("false", "HTTP"), (True, "HTTPS"), ("Yes", "HTTPS"), (1, "HTTPS")):
            container = container_with({"env": {"REJOIN_METRICS_TLS": setting}})
            for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
                self.assertEqual(container[probe]["httpGet"]["scheme"], scheme, setting)
            self.assertEqual(container["readinessProbe"]["httpGet"]["path"], "/readyz?allow=read-only")

    def test_pools_follow_the_cpu_request_unless_there_is_a_limit_or_a_setting(self):
        def shards(values):
            return [variable for variable in container_with(values)["env"] if variable["name"] == "REJOIN_SHARDS"]

        self.assertEqual(shards({})[0]["valueFrom"]["resourceFieldRef"]["resource"], "requests.cpu")
        self.assertEqual(shards({"resources": {"limits": {"cpu": 4}}}), [])
        self.assertEqual(shards({"resources": None}), [])
        self.assertEqual(shards({"env": {"REJOIN_SHARDS": 3}}), [{"name": "REJOIN_SHARDS", "value": "3"}])

    def test_cache_follows_the_memory_limit_unless_there_is_none_or_a_setting(self):
        def cache(values):
            variables = container_with(values)["env"]
            return [variable["value"] for variable in variables if variable["name"] == "REJOIN_CACHE_BYTES"]

        self.assertEqual(cache({}), ["auto"])
        self.assertEqual(cache({"resources": None}), [])
        self.assertEqual(cache({"env": {"REJOIN_CACHE_BYTES": "64MiB"}}), ["64MiB"])

    def test_each_zone_has_its_own_pods_and_all_agree_on_the_founders(self) -> None:
        found = manifests_with({"zones": ["east", 2], "addedZones": ["new"], "pausedZones": [2], "founders": 1})
        domain = f"{RELEASE}-nodes.{NAMESPACE}.svc.cluster.local"
        founders = ",".join(f"{RELEASE}-{zone}-0={RELEASE}-{zone}-0.{domain}:7101@{zone}" for zone in ("east", "2"))
        for zone in ("east", "2", "new"):
            spec = found["StatefulSet", f"{RELEASE}-{zone}"]["spec"]
            pod = spec["template"]
            self.assertEqual(pod["spec"]["nodeSelector"], {"topology.kubernetes.io/zone": zone})
            self.assertIn({"name": "REJOIN_ZONE", "value": zone}, pod["spec"]["containers"][0]["env"])
            self.assertIn({"name": "REJOIN_MEMBERS", "value": founders}, pod["spec"]["containers"][0]["env"])
            self.assertEqual("updateStrategy" in spec, zone == "2")
            self.assertEqual(spec["selector"]["matchLabels"]["rejoin/zone"], zone)
            self.assertLessEqual(spec["selector"]["matchLabels"].items(), pod["metadata"]["labels"].items())
        for values in ({"zones": ["a", "a"]}, {"addedZones": ["a"]}, {"zones": ["a,b"]}):
            with self.assertRaisesRegex(AssertionError, "zone"):
                manifests_with(values)

    def test_the_guard_sees_every_zone_and_helm_updates_them_in_its_order(self) -> None:
        found = manifests_with({"zones": ["West", "east"], "addedZones": ["north"]})
        sets = [manifest["metadata"] for (kind, _), manifest in found.items() if kind == "StatefulSet"]
        self.assertEqual([each["name"] for each in sets], [f"{RELEASE}-{zone}" for zone in ("east", "north", "west")])
        [binding] = [manifest["spec"] for (kind, _), manifest in found.items() if kind.endswith("PolicyBinding")]
        self.assertNotIn("matchResources", binding)
        for each in sets:
            self.assertLessEqual(binding["paramRef"]["selector"]["matchLabels"].items(), each["labels"].items())

    def test_the_upgrade_that_installs_the_guard_updates_only_one_zone(self) -> None:
        def updated(*options: str) -> list[str]:
            sets = [found for found in yaml.safe_load_all(render(*options)) if found["kind"] == "StatefulSet"]
            return [found["metadata"]["name"] for found in sets if "updateStrategy" not in found["spec"]]

        # Without a cluster, Helm finds no installed guard.
        upgrade = ("--is-upgrade", "--set=zones={a,b,c}")
        self.assertEqual(updated(*upgrade), [f"{RELEASE}-a"])
        self.assertEqual(updated(*upgrade, "--set=pausedZones={a}"), [f"{RELEASE}-b"])
        self.assertEqual(len(updated(*upgrade, "--set=guardRollouts=false")), 3)
        self.assertEqual(len(updated("--set=zones={a,b,c}")), 3)
        self.assertEqual(updated("--is-upgrade"), [RELEASE])

    def test_a_name_for_which_kubernetes_makes_no_pods_is_refused(self) -> None:
        zone = "z" * (52 - len(f"{RELEASE}-"))
        self.assertIn(("StatefulSet", f"{RELEASE}-{zone}"), manifests_with({"zones": [zone]}))
        with self.assertRaisesRegex(AssertionError, "more than 52 characters"):
            manifests_with({"zones": [f"{zone}z"]})

    def test_all_nodes_can_be_stopped_but_not_some_founders(self):
        self.assertEqual(manifests_with({"replicas": 0})["StatefulSet", RELEASE]["spec"]["replicas"], 0)
        with self.assertRaisesRegex(AssertionError, "at least `founders`"):
            manifests_with({"replicas": 2})


class StatefulSet(ClusterTest):
    def test_three_pods_create_a_cluster_and_a_fourth_joins_it(self):
        credentials = Credentials()
        pods = [Pod(ordinal, credentials) for ordinal in range(4)]
        clients = [credentials.client(pod.host) for pod in pods]
        self.assertEqual(pods[0].container["image"], f"rejoin:{version()}")

        # The kubelet must not restart a pod only because the others are not there yet.
        pods[0].start(self)
        pods[0].passes("startupProbe")
        pods[0].passes("livenessProbe")
        for pod in pods[1:3]:
            pod.start(self)
        for pod in pods[:3]:
            pod.passes("readinessProbe")
        self.check_merge(clients[0], clients[2])
        self.assertIn("rejoin_build_info", pods[0].get("https", "metrics", "/metrics", {"Authorization": f"Bearer {METRICS_TOKEN}"}))

        pods[3].start(self)
        pods[3].passes("readinessProbe")
        self.assertEqual(eventually(lambda: clients[3]("get", "scores", "anna")).strip(), "7")

        # A founder comes back with a new volume, and must not create a second cluster.
        pods[1].node.stop()
        pods[1].volumes["data"] = pods[1].make_volume({"name": "data"}, secrets={})
        pods[1].start(self)
        pods[1].passes("readinessProbe")
        clients[1].wait_for_peers(3)
        self.assertEqual(eventually(lambda: clients[1]("get", "scores", "anna")).strip(), "7")
        for pod in pods:
            pod.node.stop()
