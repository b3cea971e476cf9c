"""deploy/compose.yaml: Docker Compose reads it, and its services run from the image."""

import json

from artifacts import DEPLOY, eventually, image, new_folder, run, version
from containers import Client, ClusterTest, Container, add_host


def container_of(name, service):
    root, _ = image()
    mounts = {}
    for volume in service["volumes"]:
        # As Docker does, a new volume starts as a copy of the image's folder.
        folder = new_folder() / volume["source"]
        run("cp", "--archive", f"{root}{volume['target']}", folder)
        mounts[volume["target"]] = (folder, "rw")
    return Container.of_image(add_host(name), service.get("command"), service["environment"], mounts)


class Compose(ClusterTest):
    def test_the_services_form_a_cluster_whose_data_outlives_its_containers(self):
        services = json.loads(run("docker-compose", "--file", DEPLOY / "compose.yaml", "config", "--format", "json"))["services"]
        for service in services.values():
            self.assertEqual(service["image"], f"rejoin:{version()}")
            [port], environment = service["ports"], service["environment"]
            self.assertEqual(f"{port['host_ip']}:{port['published']}", environment["REJOIN_ADVERTISE_CLIENT"])
            self.assertEqual(f"0.0.0.0:{port['target']}", environment["REJOIN_CLIENT"])

        containers = [container_of(name, service) for name, service in services.items()]
        nodes = [self.start(container) for container in containers]
        self.check_merge(Client("http://n1:7001"), Client("http://n3:7001"))
        for node, service in zip(nodes, services.values()):
            node.execute(*service["healthcheck"]["test"][1:])
        for node in nodes:
            node.stop()

        nodes = [self.start(container) for container in containers]
        self.assertEqual(eventually(lambda: Client("http://n2:7001")("get", "scores", "anna")).strip(), "7")
        for node in nodes:
            node.stop()
