"""Translates the requests of the conformance script (clients/conformance) into calls of the blocking client.

The blocking client runs the asynchronous one, so the script tests both. With `--forked` it runs in a child whose parent
has used gRPC.
"""

import contextlib
import copy
import json
import os
import socket
import sys
import threading
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pydantic

import rejoin

Json = dict[str, Any]

CLASSES = {
    rejoin.RefusedError: "refused",
    rejoin.UnavailableError: "unavailable",
    rejoin.UnknownOutcomeError: "unknown-outcome",
}


class Address(pydantic.BaseModel):
    city: str = ""
    zip: str = ""


class Item(pydantic.BaseModel):
    id: int
    name: str = ""
    at: datetime | None = pydantic.Field(default=None, exclude_if=lambda at: at is None)


class Line(pydantic.BaseModel):
    text: str
    at: datetime


class Model(pydantic.BaseModel):
    title: str = ""
    size: int = 0
    balance: int = 100
    address: Address = Address()
    billing: Address | None = pydantic.Field(default=None, exclude_if=lambda billing: billing is None)
    slots: list[datetime] = []
    items: list[Item] = []
    log: list[Line] = []


clients: dict[str, rejoin.Client] = {}
sessions: dict[str, dict[str, rejoin.Session]] = {}
watches: dict[str, Iterator[rejoin.Change | rejoin.Resync]] = {}
documents: dict[str, rejoin.Document[Any]] = {}
# What a program has taken from each typed document when it opened it: the value itself, and a copy.
taken: dict[str, tuple[Model, Model]] = {}
printing = threading.Lock()


def raw(text: str) -> bytes:
    return text.encode("latin-1")


def text(data: bytes) -> str:
    return data.decode("latin-1")


def given(request: Json, names: str) -> Json:
    return {name: request[name] for name in names.split() if name in request}


def context_of(request: Json) -> bytes | None:
    return raw(request["context"]) if "context" in request else None


def reply_of(result: rejoin.Read | rejoin.Written | rejoin.Applied | Exception) -> Json:
    if isinstance(result, rejoin.Applied):
        return {"view": text(result.view or b""), "replayed": result.is_replayed, "zones": result.zones}
    if isinstance(result, rejoin.Written):
        return {
            "context": text(result.context),
            "siblings": result.siblings,
            "merged": result.merged is not None,
            "zones": result.zones,
        }
    if isinstance(result, rejoin.Read):
        reply = {
            "values": [text(value.data) for value in result.values],
            "context": text(result.context),
            "zones": result.zones,
        }
        first = result.values[:1]
        return reply | next(({"content_type": v.content_type, "metadata": v.metadata} for v in first), {})
    if isinstance(result, rejoin.RejoinError):
        failure = {"error": CLASSES.get(type(result), "other"), "reason": result.reason, "message": str(result)}
        return failure | {"request_id": text(getattr(result, "request_id", None) or b"")}
    return {"error": "other", "message": repr(result)}


def document_reply(document: rejoin.Document[Any]) -> Json:
    view = document.value.model_dump(mode="json") if isinstance(document.value, Model) else document.value
    return {"view": view, "siblings": len(document.siblings), "warned": bool(document.warnings)}


def keep(name: str, document: rejoin.Document[Any]) -> Json:
    documents[name] = document
    taken[name] = document.value, copy.deepcopy(document.value)
    return document_reply(document)


def take_step(model: Model, step: list[Any]) -> None:
    match step:
        case ["set_title" | "set_size" as name, value]:
            setattr(model, name.removeprefix("set_"), value)
        case ["set_city" | "set_zip" as name, value]:
            setattr(model.address, name.removeprefix("set_"), value)
        case ["bill_city" | "bill_zip" as name, value]:
            model.billing = Address(**{name.removeprefix("bill_"): value})
        case ["add_balance", amount]:
            model.balance += amount
        case ["remove_slot", index]:
            del model.slots[index]
        case ["remove_item", index]:
            del model.items[index]
        case ["remove_log", index]:
            del model.log[index]
        case ["rename_item", index, name]:
            model.items[index].name = name
        case ["rename_log", index, line]:
            model.log[index].text = line
        case ["add_item", number, name]:
            model.items.append(Item(id=number, name=name))
        case ["append_log", line]:
            model.log.append(Line(text=line, at=datetime.now(UTC)))
        case _:
            raise ValueError(f"there is no step {step}")


def edit_model(request: Json) -> Json:
    document, (kept, own_copy) = documents[request["document"]], taken[request["document"]]
    if request.get("kept"):
        document.value = kept
    for step in request["steps"]:
        take_step(own_copy if request["method"] == "save_copy" else document.value, step)
    match request["method"]:
        case "dump":
            return {"dump": document.dump()}
        case "save_copy":
            document.save_copy(own_copy, **given(request, "condition"))
        case _:
            document.save(**given(request, "condition"))
    return document_reply(document)


def plus_one_in(field: str, document: bytes | None) -> str:
    counts = json.loads(document or b"{}")
    return json.dumps(counts | {field: counts.get(field, 0) + 1})


def union(sets: list[bytes]) -> bytes:
    return b",".join(sorted({member for members in sets for member in members.split(b",") if member}))


def serve(request: Json) -> Json:
    match request["op"]:
        case "connect":
            tls = rejoin.Tls(request["ca_file"]) if "ca_file" in request else None
            timeout = request["timeout_ms"] / 1000
            client = rejoin.connect(
                request["nodes"], tls=tls, timeout=timeout, **given(request, "token pipelining zone write_tokens")
            )
            clients[request["client"]], sessions[request["client"]] = client, defaultdict(client.session)
            return {}
        case "create_bucket":
            client = clients[request["client"]]
            properties = "n resolver type edits exact collection_separator replicas_per_zone quorum write_zones"
            exist_ok = request.get("if_absent", False)
            client.create_bucket(request["bucket"], exist_ok=exist_ok, **given(request, f"{properties} write_tokens"))
            return {}
        case "typed":
            handle = getattr(clients[request["client"]], request["type"])(request["bucket"])
            return {"view": getattr(handle, request["method"])(request["key"], *request.get("arguments", []))}
        case "push_plugin":
            plugin = clients[request["client"]].push_plugin(Path(request["file"]).read_bytes())
            return {"digest": plugin.digest, "name": plugin.name}
        case "edit" if "steps" in request:
            return edit_model(request)
        case "edit":
            document = documents[request["document"]]
            document.value |= request.get("set", {})
            for name in request.get("remove", []):
                del document.value[name]
            getattr(document, request["method"])(**given(request, "condition"))
            return document_reply(document)
        case "next":
            event = next(watches[request["watch"]])
            if isinstance(event, rejoin.Resync):
                return {"resync": True}
            return {"key": text(event.key), "is_live": event.is_live, "is_early": not event.dots}
    owner = sessions[request["client"]][request["session"]] if "session" in request else clients[request["client"]]
    return serve_in_bucket(owner.bucket(request["bucket"]), request)


def serve_in_bucket(bucket: rejoin.Bucket, request: Json) -> Json:
    key = raw(request.get("key", ""))
    match request["op"]:
        case "get":
            return reply_of(bucket.get(key, **given(request, "r raw quorum")))
        case "apply":
            request_id = raw(request.get("request_id", ""))
            applied = bucket.apply(
                key,
                request["operation"],
                context=context_of(request),
                request_id=request_id,
                **given(request, "omit_value quorum write_zones"),
            )
            return reply_of(applied)
        case "open":
            return keep(request["document"], bucket.open(key, Model) if request.get("model") else bucket.open(key))
        case "restore":
            return keep(request["document"], bucket.restore(request["dump"], Model))
        case "count_field":
            return reply_of(bucket.update(key, lambda document: plus_one_in(request["field"], document)))
        case "count":
            return {"unconditional": bucket.update(key, lambda count: str(int(count or 0) + 1)).is_unconditional}
        case "scan":
            bounds: Json = {name: raw(bound) for name, bound in given(request, "prefix start end").items()}
            options = given(request, "reverse limit page_size keys_only raw quorum allow_failed_views")
            entries = bucket.scan(**bounds, **options)
            return {"items": [{"key": text(it.key), "failed": bool(it.error), **reply_of(it.read)} for it in entries]}
        case "put":
            written = bucket.put(
                key,
                raw(request["value"]),
                context=context_of(request),
                content_type=request.get("content_type", ""),
                metadata=request.get("metadata"),
                ttl=timedelta(milliseconds=request["ttl_ms"]) if "ttl_ms" in request else None,
                **given(request, "condition require_first_primary omit_value w quorum write_zones"),
            )
            return reply_of(written)
        case "delete":
            return reply_of(
                bucket.delete(key, context=context_of(request), **given(request, "condition quorum write_zones"))
            )
        case "update":
            return reply_of(
                bucket.update(
                    key,
                    lambda old: union([old or b"", raw(request["add"])]),
                    merge=union,
                    **given(request, "quorum write_zones"),
                )
            )
        case "keys":
            return {"keys": list(map(text, bucket.keys(raw(request["prefix"]), page_size=request.get("page_size"))))}
        case "batch_get":
            return {
                "results": list(map(reply_of, bucket.batch_get(map(raw, request["keys"]), **given(request, "quorum"))))
            }
        case "batch_put":
            items = [
                rejoin.Item(
                    raw(item["key"]),
                    raw(item["value"]),
                    context=context_of(item),
                    **given(item, "omit_value quorum write_zones"),
                )
                for item in request["items"]
            ]
            return {"results": list(map(reply_of, bucket.batch_put(items)))}
        case "batch_apply":
            operations = [
                rejoin.Operation(
                    raw(item["key"]),
                    item["operation"],
                    request_id=raw(item.get("request_id", "")),
                    **given(item, "omit_value quorum write_zones"),
                )
                for item in request["items"]
            ]
            return {"results": list(map(reply_of, bucket.batch_apply(operations)))}
        case "watch":
            watches[request["watch"]] = bucket.watch(request.get("prefix", ""))
            return {}
        case "feed":
            pages = bucket.changes()
            while not next(pages).caught_up:
                pass
            changes = (change for page in pages for change in page.changes)
            watches[request["watch"]] = (rejoin.Change(change.key, not change.deleted, ()) for change in changes)
            return {}
    raise ValueError(f"there is no operation {request['op']}")


def answer(request: Json) -> None:
    try:
        reply = serve(request)
    except Exception as error:
        reply = reply_of(error)
    with printing:
        print(json.dumps({"id": request["id"], **reply}), flush=True)


if __name__ == "__main__":
    if "--forked" in sys.argv:
        with socket.socket() as closed, contextlib.suppress(rejoin.UnavailableError):
            closed.bind(("127.0.0.1", 0))
            rejoin.connect(f"127.0.0.1:{closed.getsockname()[1]}", timeout=0.1)
        if child := os.fork():
            os.waitpid(child, 0)
            sys.exit()
    with ThreadPoolExecutor(16) as pool:
        for line in sys.stdin:
            pool.submit(answer, json.loads(line))
