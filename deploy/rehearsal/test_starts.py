"""Kubernetes and Compose wait for a long start, and leave it to the node to end one that has stalled."""

import os
import re

import yaml
from artifacts import DEPLOY, WAIT_SECONDS_MAX, eventually, new_folder
from containers import ClusterTest, Container, add_host
from test_kubernetes import container_with

SETTING = "REJOIN_START_STALL_TIMEOUT"
WEEK_HOURS = 7 * 24


class Starts(ClusterTest):
    def test_the_chart_waits_for_a_week_unless_the_start_stalls(self) -> None:
        for values, timeout in (({}, "15m"), ({"env": {SETTING: "1h"}}, "1h")):
            container = container_with(values)
            self.assertEqual([each["value"] for each in container["env"] if each["name"] == SETTING], [timeout])
            probe = container["startupProbe"]
            self.assertGreaterEqual(probe["periodSeconds"] * probe["failureThreshold"], WEEK_HOURS * 3600)

    def test_compose_waits_for_a_week_unless_the_start_stalls(self) -> None:
        for service in yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"].values():
            self.assertEqual(service["environment"][SETTING], "15m")
            self.assertEqual(service["healthcheck"]["start_period"], f"{WEEK_HOURS}h")

    def test_a_container_runs_while_its_start_reads_and_fails_when_that_stalls(self) -> None:
        # The marker is a pipe, so the test decides when a read returns.
        data = new_folder()
        os.mkfifo(data / "marker")
        environment = {SETTING: "7s", "REJOIN_NODE": "n1", "REJOIN_MEMBERS": "n1=127.0.0.1:7101"}
        environment |= {"REJOIN_DATA": "/var/lib/rejoin", "REJOIN_INSECURE": "true"}
        container = Container.of_image(add_host("slow"), None, environment, {"/var/lib/rejoin": (data, "rw")})
        for path in (data, data / "marker"):
            os.chown(path, *container.user)
        with (data / "marker").open("r+b", buffering=0) as marker:
            node = self.start(container)

            def feed_until_the_second_report() -> None:
                marker.write(b"x")
                self.assertGreaterEqual(len(re.findall(r"opening the data: .*B read", node.log())), 2)

            eventually(feed_until_the_second_report)
            self.assertEqual(node.process.wait(WAIT_SECONDS_MAX), 1)
        self.assertIn("has made no progress for 7s", node.log())
