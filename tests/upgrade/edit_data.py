"""The data of the archive `edits`, which releases have from 0.5.0 on: documents, request ids, tokens and ancestors.

The left zone has two of the three nodes.

Invariant: what is expected follows from docs/reference/edits.md and docs/conditions.md, and not from any binary.
"""

import dataclasses
import json
from typing import Any, ClassVar

from archives import source_of
from nodes import CheckError, Cluster, Node, Reply, require, require_equal, until
from typed_data import Data, Held, Scenario

# The release whose manual has the script.
MANUAL = "1032cf9"
QUORUMS = "--r 3 --w 3"


def save(node: Node, path: str, old: object, new: object, context: str = "", request_id: str = "") -> Reply:
    body = json.dumps({"from": old, "to": new}).encode()
    return node.request("PATCH", path, body, rejoin_context=context, idempotency_key=request_id)


def context_of(reply: Reply) -> str:
    return str(reply.headers["Rejoin-Context"])


def documents(node: Node, bucket: str, key: str, options: str = "") -> list[Any]:
    return [json.loads(text) for text in node.texts(bucket, key, options)]


def refusal(node: Node, method: str, path: str, body: bytes, **headers: str) -> str:
    try:
        node.request(method, path, body, **headers)
    except CheckError as error:
        return str(error)
    return "no refusal"


def items(**quantities: int) -> dict[str, Any]:
    return {"items": [{"sku": sku, "qty": qty} for sku, qty in quantities.items()]}


class OpenConflicts(Data):
    """A field with two values that no rule decides, stored in one version. In `split`, each zone has one of them."""

    OLD: ClassVar = {"city": "Oslo", "phone": "555"}

    def records(self) -> list[str]:
        return ["profiles open", "profiles split"]

    def create(self, node: Node) -> None:
        node.lines(f"bucket create profiles {QUORUMS} --edits")

    def write(self, cluster: Cluster, held: Held) -> None:
        node = cluster.nodes[0]
        held["profiles"] = {
            key: context_of(save(node, f"profiles/keys/{key}", None, self.OLD)) for key in ("open", "split")
        }
        for new in ({"city": "Bergen"}, self.OLD | {"city": "Turku"}):
            save(node, "profiles/keys/open", self.OLD, new, held["profiles"]["open"])

    def write_in_cut(self, node: Node, side: str, held: Held) -> None:
        new = {"city": "Bergen"} if side == "left" else self.OLD | {"city": "Turku"}
        save(node, "profiles/keys/split?w=1", self.OLD, new, held["profiles"]["split"])

    def check_reopened(self, node: Node, held: Held) -> None:
        # The oldest copy still has the phone, and has not touched the city.
        save(node, "profiles/keys/split", self.OLD, self.OLD | {"age": 30}, held["profiles"]["split"])
        self.settle(node, "split", {"age": 30})

    def check(self, node: Node, held: Held) -> None:
        self.settle(node, "open", {})

    def settle(self, node: Node, key: str, rest: dict[str, int]) -> None:
        path, siblings = f"profiles/keys/{key}", documents(node, "profiles", key)
        require_equal(path, siblings, [rest | {"city": city} for city in ("Bergen", "Turku")])
        context = context_of(node.request("GET", path))
        save(node, path, siblings, siblings[0], context)
        require_equal(f"{path} once it is settled", documents(node, "profiles", key), siblings[:1])


class Lists(Data):
    """Lists under `byId`. `decided` has concurrent quantities, and the right zone has a deferred save of `split`.

    That save's writer saw the left zone add tea and jam, and removed the tea. If the deferral were lost, the tea would
    be back once the zones meet.
    """

    OLD = items(milk=1, eggs=6)

    def records(self) -> list[str]:
        return ["lists decided", "lists split"]

    def create(self, node: Node) -> None:
        node.push("list", source_of(MANUAL, "list"))
        node.lines(f"bucket create lists {QUORUMS} --edits --resolver list --resolver-limit wall=2s")

    def write(self, cluster: Cluster, held: Held) -> None:
        node = cluster.nodes[0]
        held["lists"] = {
            key: context_of(save(node, f"lists/keys/{key}", None, self.OLD)) for key in ("decided", "split")
        }
        for new in (items(eggs=12), items(milk=1, eggs=10)):
            save(node, "lists/keys/decided", self.OLD, new, held["lists"]["decided"])

    def write_in_cut(self, node: Node, side: str, held: Held) -> None:
        path, seen = "lists/keys/split?w=1", items(milk=1, eggs=6, tea=1, jam=1)
        if side == "left":
            held["lists"]["seen"] = context_of(save(node, path, self.OLD, seen, held["lists"]["split"]))
        else:
            save(node, path, seen, items(milk=2, eggs=6, jam=1), held["lists"]["seen"])

    def check_alone(self, node: Node) -> None:
        wanted = items(milk=2, eggs=6) if node.name == "n2" else items(milk=1, eggs=6, tea=1, jam=1)
        stored = [json.loads(each["value"]["value"]) for each in node.ask("cluster record lists split")["siblings"]]
        require_equal(f"lists/split at {node.name}", stored, [wanted])

    def check_reopened(self, node: Node, held: Held) -> None:
        require_equal("lists/split", documents(node, "lists", "split"), [items(milk=2, eggs=6, jam=1)])
        saved = save(node, "lists/keys/decided", self.OLD, items(milk=1, eggs=6, salt=1), held["lists"]["decided"])
        require_equal("lists/decided after a stale save", json.loads(saved.body), items(eggs=12, salt=1))
        save(node, "lists/keys/decided", items(eggs=12, salt=1), items(eggs=12), context_of(saved))

    def check(self, node: Node, held: Held) -> None:
        require_equal("lists/decided", documents(node, "lists", "decided"), [items(eggs=12)])


@dataclasses.dataclass
class Request:
    """A write with a request id, as its client keeps it for a retry."""

    method: str
    bucket: str
    key: str
    body: str
    headers: dict[str, str] = dataclasses.field(default_factory=dict)

    @property
    def path(self) -> str:
        return f"{self.bucket}/keys/{self.key}"

    def send(self, node: Node) -> Reply:
        return node.request(self.method, self.path, self.body.encode(), idempotency_key="once", **self.headers)


class Retries(Data):
    """Each kind of write that takes a request id. Most were overwritten since, so storing them again would show."""

    KEYS = (
        "ids-plain blind",
        "ids-plain absent",
        "ids-counted sum",
        "ids-saved created",
        "ids-saved edited",
        "ids-saved settled",
        "ids-saved put",
    )

    def records(self) -> list[str]:
        return list(self.KEYS)

    def create(self, node: Node) -> None:
        node.lines(f"bucket create ids-plain {QUORUMS}")
        node.lines(f"bucket create ids-counted {QUORUMS} --type counter --resolver-limit wall=2s")
        node.lines(f"bucket create ids-saved {QUORUMS} --edits")

    def write_more(self, node: Node, held: Held) -> None:
        def edit(key: str, body: str) -> Request:
            read = node.request("GET", f"ids-saved/keys/{key}")
            return Request("PATCH", "ids-saved", key, body, {"rejoin_context": context_of(read)})

        for key, value in (("edited", 1), ("settled", 1), ("settled", 2)):
            save(node, f"ids-saved/keys/{key}", None, {"a": value})
        requests = [
            Request("PUT", "ids-plain", "blind", "first"),
            Request("PUT", "ids-plain", "absent", "first", {"if_none_match": "*"}),
            Request("PATCH", "ids-counted", "sum", '{"increment": 5}'),
            Request("PATCH", "ids-saved", "created", '{"to": {"b": 1}}'),
            edit("edited", '{ "to": { "a": 1, "b": 1.50 },\n  "from": { "a": 1 } }'),
            edit("settled", '{"from":[{"a":1},{"a":2}],"to":{"a":2,"b":1}}'),
            Request("PUT", "ids-saved", "put", '{"b": 1}'),
        ]
        for request in requests:
            request.send(node)
            if request.bucket != "ids-counted":
                node.lines(f'put {request.bucket} {request.key} {{"later":1}} --replace')
        held["requests"] = [dataclasses.asdict(request) for request in requests]

    def check(self, node: Node, held: Held) -> None:
        for request in (Request(**fields) for fields in held["requests"]):
            record = f"cluster record {request.bucket} {request.key}"
            before = node.ask(record)["siblings"]
            require(request.send(node).headers["Idempotent-Replayed"], f"the retry of {request.path} is no replay")
            require_equal(f"{request.path} after a retry", node.ask(record)["siblings"], before)
            wanted = ["5"] if request.bucket == "ids-counted" else ['{"later":1}']
            require_equal(request.path, node.texts(request.bucket, request.key), wanted)

            other = request.body.replace("first", "other").replace("5}", "6}").replace('"b"', '"c"').encode()
            found = refusal(node, request.method, request.path, other, idempotency_key="once", **request.headers)
            require("REQUEST_ID_REUSED" in found, f"another write with the id of {request.path} gets: {found}")


class WriteTokens(Data):
    """Only the bucket's property is stored. A node that has restarted must refuse a token that it may have served."""

    PATH = "tokens/keys/sum"
    INCREMENT = b'{"increment": 5}'

    def records(self) -> list[str]:
        return ["tokens sum"]

    def create(self, node: Node) -> None:
        node.lines(f"bucket create tokens {QUORUMS} --type counter --resolver-limit wall=2s --write-tokens true")

    def write_more(self, node: Node, held: Held) -> None:
        held["token"] = self.increment_twice(node)

    def check_reopened(self, node: Node, held: Held) -> None:
        found = refusal(node, "PATCH", self.PATH, self.INCREMENT, rejoin_write_token=held["token"])
        require("TOKEN_UNUSABLE" in found, f"a token from before the upgrade gets: {found}")

    def check(self, node: Node, held: Held) -> None:
        described = json.loads(node.http("tokens"))
        require(described["bucket"]["uses_write_tokens"], f"clients are not told to send tokens: {described}")
        require_equal(self.PATH, node.texts("tokens", "sum"), ["5"])
        self.increment_twice(node)
        require_equal(f"{self.PATH} after two attempts with one token", node.texts("tokens", "sum"), ["10"])

    def increment_twice(self, node: Node) -> str:
        token = json.loads(node.request("POST", "tokens/write-tokens/sum", b"").body)["write_token"]
        for _ in range(2):
            node.request("PATCH", self.PATH, self.INCREMENT, rejoin_write_token=token)
        return str(token)


class Ancestors(Data):
    """One side removes the milk. Without the stored ancestor, a merge would bring it back."""

    OLD = '{"items":{"eggs":6,"milk":1}}'
    SIDES = (("left", '{"items":{"eggs":6}}'), ("right", '{"items":{"eggs":6,"jam":1,"milk":1}}'))
    MERGED = '{"items":{"eggs":6,"jam":1}}'

    def records(self) -> list[str]:
        return [f"carts {key}" for key in ("unmerged", "held", "split")]

    def create(self, node: Node) -> None:
        resolver = "--resolver shopping-cart --edits=false --resolver-limit wall=2s --merge-on-put false"
        node.lines(f"bucket create carts {QUORUMS} {resolver} --ancestors 2")

    def write(self, cluster: Cluster, held: Held) -> None:
        node = cluster.nodes[0]
        held["carts"] = {
            key: node.ask(f"put carts {key}", self.OLD)["context"] for key in ("unmerged", "held", "split")
        }
        for key, side in (("unmerged", "left"), ("unmerged", "right"), ("held", "left")):
            self.put(node, key, side, held)

    def write_in_cut(self, node: Node, side: str, held: Held) -> None:
        until("carts takes a write", lambda: self.put(node, "split", side, held, "--w 1"))

    def check_reopened(self, node: Node, held: Held) -> None:
        self.put(node, "held", "right", held)
        for key in ("held", "split"):
            require_equal(f"carts/{key}", node.texts("carts", key), [self.MERGED])

    def check(self, node: Node, held: Held) -> None:
        require_equal("the siblings of carts/unmerged", len(node.ask("cluster record carts unmerged")["siblings"]), 2)
        require_equal("carts/unmerged", node.texts("carts", "unmerged"), [self.MERGED])

    def put(self, node: Node, key: str, side: str, held: Held, quorum: str = "") -> Any:
        return node.ask(f"put carts {key} --context {held['carts'][key]} {quorum}", dict(self.SIDES)[side])


EDITS = Scenario(
    "edits",
    # A token needs three deciders.
    3,
    [OpenConflicts(), Lists(), Retries(), WriteTokens(), Ancestors()],
    # A deferral that is a day old may be abandoned.
    keeps_its_time=True,
    restored=("redb",),
)
