"""The share of gets that a client sends twice although nothing has failed, on near and on distant links.

Invariant: the nodes count the gets, so the figure does not depend on what the client says of itself.
"""

import contextlib

from far_link import far_link
from local_cluster import PORT, Cluster
from networks import NODES, PEER_PORT_OFFSET, Host, Network, loopback
from pages import Blocks, Row, table
from plan import APPLICATIONS, Plan
from programs import Programs
from stores import Store

FAR_S = 0.05
# The load warms up for this long, and its gets of that time count too.
WARM_UP_S = 1


def gets(cluster: Cluster) -> int:
    return sum(cluster.run("cluster status", place)["counters"]["gets"] for place in range(NODES))


def run(programs: Programs, plan: Plan, is_far: bool) -> Row:
    """If `is_far`, every node is in a zone of its own, and the clients are in that of the first."""
    hosts = loopback(PORT).hosts
    cluster = Cluster(NODES, binary=programs.rejoin)
    if is_far:
        for host in hosts:
            link = far_link(host.port + PEER_PORT_OFFSET, FAR_S)
            for place in range(NODES):
                settings = cluster.data(place).with_suffix(".toml")
                own, members = settings.read_text().split("[[members]]", 1)
                settings.write_text(f"{own}[[members]]{members.replace(host.peer, f'{host.ip}:{link}')}")
        hosts[1:] = [Host(host.ip, far_link(host.port, FAR_S), []) for host in hosts[1:]]
    with contextlib.ExitStack() as stack:
        store = Store("Rejoin", Network(hosts, []), list(stack.enter_context(cluster).processes.values()))
        sizes = {"keys": plan.keys, "rate": plan.rate, "seconds": plan.fault_seconds}
        _, samples, _ = store.load(programs, "schedule", applications=APPLICATIONS, **sizes)
        if any(sample["error"] for sample in samples):
            raise SystemExit("a request failed on a healthy cluster")
        sent = plan.rate * (plan.fault_seconds + WARM_UP_S) / 2
        return [f"{FAR_S * 1000:.0f} ms" if is_far else "none", sent, f"{100 * (gets(cluster) / sent - 1):.2f} %"]


def measure(programs: Programs, plan: Plan) -> Blocks:
    rows = [run(programs, plan, is_far) for is_far in (False, True)]
    return {"repeats": table(["Round trip between nodes", "Gets", "Sent again"], rows)}
