"""Prometheus scrapes three real nodes by TLS and token: every query of the dashboard has data, and a killed node fires its alert.

Run by `check`. It uses the files of this folder with other addresses and shorter times; alerts.test.yml tests the real times.
"""

from __future__ import annotations

import json
import math
import os
import re
import shutil
import ssl
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable
from pathlib import Path

from cluster import NAMES, Cluster, exit_on_sigterm, free_ports

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
WAIT_S = 180
# What Grafana would put in.
VARIABLES = {"$job": "rejoin", "$instance": ".+", "$__rate_interval": "1m"}


def until(claim: str, missing: Callable[[], object]) -> None:
    """Waits until `missing` returns nothing."""
    deadline = time.monotonic() + WAIT_S
    while left := missing():
        if time.monotonic() > deadline:
            raise SystemExit(f"FAILED: {claim}; still missing: {left}")
        time.sleep(0.5)
    print(f"ok: {claim}")


def dashboard_queries() -> list[str]:
    dashboard = json.loads((HERE / "dashboard.json").read_text())
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]
    for variable in dashboard["templating"]["list"]:
        if found := re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]):
            queries.append(f'{found[1]} and on ({found[2]}) {{{found[2]}!="", __name__="up"}}')
    for name, value in VARIABLES.items():
        queries = [query.replace(name, value) for query in queries]
    return queries


def rejoin(cluster: Cluster, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [cluster.binary, "--server", cluster.urls[0], *arguments]
    return subprocess.run(command, env=os.environ | cluster.credentials, capture_output=True, text=True, timeout=WAIT_S)


def create_buckets(cluster: Cluster) -> None:
    for arguments in (
        ("plugin", "push", str(REPOSITORY / "plugins/bin/shopping-cart.wasm")),
        ("bucket", "create", "carts", "--resolver", "shopping-cart", "--edits=false"),
        ("bucket", "create", "notes"),
    ):
        done = rejoin(cluster, *arguments)
        if done.returncode != 0:
            raise SystemExit(f"FAILED: {' '.join(arguments)}: {done.stderr}")


def write_conflicts(cluster: Cluster) -> None:
    """Two blind writes and a read of a new key, in a bucket that keeps siblings and in one that merges them. One that fails is traffic too."""
    key = str(time.monotonic_ns())
    for bucket in ("notes", "carts"):
        for item in ("milk", "eggs"):
            rejoin(cluster, "put", bucket, key, json.dumps({"items": {item: 1}}))
    rejoin(cluster, "get", "carts", key)


def start_prometheus(cluster: Cluster, port: int, targets: list[str]) -> subprocess.Popen[bytes]:
    folder = cluster.folder
    config = re.sub(r"targets: .*", f"targets: {json.dumps(targets)}", (HERE / "prometheus.yml").read_text())
    (folder / "prometheus.yml").write_text(config.replace("15s", "2s"))
    (folder / "alerts.yml").write_text(re.sub(r"for: \w+", "for: 2s", (HERE / "alerts.yml").read_text()))
    shutil.copy(cluster.credentials["REJOIN_CA"], folder / "client-ca.crt")
    command = [os.environ["PROMETHEUS"], "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", "--log.level=warn"]
    return subprocess.Popen([*command, f"--web.listen-address=127.0.0.1:{port}"], cwd=folder)


def query(port: int, expression: str) -> list[dict[str, str]]:
    """The labels of the results that are numbers; none while Prometheus starts."""
    url = f"http://127.0.0.1:{port}/api/v1/query?{urllib.parse.urlencode({'query': expression})}"
    try:
        with urllib.request.urlopen(url, timeout=WAIT_S) as response:
            results = json.load(response)["data"]["result"]
    except urllib.error.HTTPError as error:
        if error.code != 503:
            raise SystemExit(f"FAILED: {expression}: {error.read().decode()}") from error
        return []
    except urllib.error.URLError:
        return []
    return [result["metric"] for result in results if math.isfinite(float(result["value"][1]))]


def lint_page(cluster: Cluster, target: str) -> None:
    token = (cluster.folder / "metrics-token").read_text().strip()
    request = urllib.request.Request(f"https://{target}/metrics", headers={"Authorization": f"Bearer {token}"})
    trust = ssl.create_default_context(cafile=cluster.credentials["REJOIN_CA"])
    with urllib.request.urlopen(request, context=trust, timeout=WAIT_S) as response:
        page = response.read()
    subprocess.run([os.environ["PROMTOOL"], "check", "metrics"], input=page, check=True)
    print("ok: promtool accepts the page")


def watch(cluster: Cluster, port: int, targets: list[str]) -> None:
    create_buckets(cluster)
    queries = dashboard_queries()

    def without_data() -> list[str]:
        write_conflicts(cluster)
        return [expression for expression in queries if not query(port, expression)]

    def reported_down() -> set[str]:
        return {alert["peer"] for alert in query(port, 'ALERTS{alertname="RejoinMemberDown", alertstate="firing"}')}

    until(f"all {len(queries)} queries of the dashboard have data", without_data)
    lint_page(cluster, targets[0])
    until("no member is reported down", reported_down)
    cluster.kill("n3")
    until("RejoinMemberDown fires for the killed node alone", lambda: reported_down() ^ {"n3"})
    cluster.start("n3")
    until("the alert ends when the node is back", reported_down)


def main() -> None:
    exit_on_sigterm()
    cluster = Cluster(tls=True)
    taken = {port for node in cluster.nodes.values() for port in (node.port, node.peer_port)}
    port, *ports = [free for free in free_ports(len(taken) + len(NAMES) + 1) if free not in taken]
    targets = [f"127.0.0.1:{free}" for free in ports[: len(NAMES)]]
    token = cluster.folder / "metrics-token"
    subprocess.run([cluster.binary, "token", "new", "prometheus", "--out", token], stdout=subprocess.DEVNULL, check=True)
    for name, target in zip(NAMES, targets):
        cluster.settings[name] = [f'metrics = "{target}"', "metrics_tls = true", f'metrics_token_file = "{token}"']
    with cluster, start_prometheus(cluster, port, targets) as prometheus:
        try:
            watch(cluster, port, targets)
        finally:
            prometheus.kill()


if __name__ == "__main__":
    main()
