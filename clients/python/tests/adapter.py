"""Translates the requests of the conformance script (clients/conformance) into calls of the blocking client.

The blocking client runs the asynchronous one, so the script tests both.
"""

import json
import sys
import threading
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path
from typing import Any

import rejoin

Json = dict[str, Any]

CLASSES = {
    rejoin.RefusedError: "refused",
    rejoin.UnavailableError: "unavailable",
    rejoin.UnknownOutcomeError: "unknown-outcome",
}

clients: dict[str, rejoin.Client] = {}
sessions: dict[str, dict[str, rejoin.Session]] = {}
watches: dict[str, rejoin.Watch] = {}
printing = threading.Lock()


def raw(text: str) -> bytes:
    return text.encode("latin-1")


def text(data: bytes) -> str:
    return data.decode("latin-1")


def context_of(request: Json) -> bytes | None:
    return raw(request["context"]) if "context" in request else None


def reply_of(result: rejoin.Read | rejoin.Written | Exception) -> Json:
    if isinstance(result, rejoin.Written):
        return {"context": text(result.context), "siblings": result.siblings}
    if isinstance(result, rejoin.Read):
        reply = {"values": [text(value.data) for value in result.values], "context": text(result.context)}
        first = result.values[:1]
        return reply | next(({"content_type": v.content_type, "metadata": v.metadata} for v in first), {})
    if isinstance(result, rejoin.RejoinError):
        return {"error": CLASSES.get(type(result), "other"), "reason": result.reason, "message": str(result)}
    return {"error": "other", "message": repr(result)}


def union(sets: list[bytes]) -> bytes:
    return b",".join(sorted({member for members in sets for member in members.split(b",") if member}))


def serve(request: Json) -> Json:
    match request["op"]:
        case "connect":
            tls = rejoin.Tls(request["ca_file"]) if "ca_file" in request else None
            timeout = request["timeout_ms"] / 1000
            client = rejoin.connect(request["nodes"], tls=tls, token=request.get("token"), timeout=timeout)
            clients[request["client"]], sessions[request["client"]] = client, defaultdict(client.session)
            return {}
        case "create_bucket":
            client = clients[request["client"]]
            client.create_bucket(request["bucket"], n=request.get("n"), resolver=request.get("resolver"))
            return {}
        case "push_plugin":
            plugin = clients[request["client"]].push_plugin(Path(request["file"]).read_bytes())
            return {"digest": plugin.digest, "name": plugin.name}
        case "next":
            event = next(watches[request["watch"]])
            if isinstance(event, rejoin.Resync):
                return {"resync": True}
            return {"key": text(event.key), "is_live": event.is_live}
    owner = sessions[request["client"]][request["session"]] if "session" in request else clients[request["client"]]
    return serve_in_bucket(owner.bucket(request["bucket"]), request)


def serve_in_bucket(bucket: rejoin.Bucket, request: Json) -> Json:
    key = raw(request.get("key", ""))
    match request["op"]:
        case "get":
            return reply_of(bucket.get(key, r=request.get("r")))
        case "put":
            written = bucket.put(
                key,
                raw(request["value"]),
                context=context_of(request),
                content_type=request.get("content_type", ""),
                metadata=request.get("metadata"),
                ttl=timedelta(milliseconds=request["ttl_ms"]) if "ttl_ms" in request else None,
                condition="if-absent" if request.get("if_absent") else None,
                w=request.get("w"),
            )
            return reply_of(written)
        case "delete":
            return reply_of(bucket.delete(key, context=context_of(request)))
        case "update":
            return reply_of(bucket.update(key, lambda old: union([old or b"", raw(request["add"])]), merge=union))
        case "keys":
            return {"keys": list(map(text, bucket.keys(raw(request["prefix"]), page_size=request.get("page_size"))))}
        case "batch_get":
            return {"results": list(map(reply_of, bucket.batch_get(map(raw, request["keys"]))))}
        case "batch_put":
            items = [rejoin.Item(raw(i["key"]), raw(i["value"]), context=context_of(i)) for i in request["items"]]
            return {"results": list(map(reply_of, bucket.batch_put(items)))}
        case "watch":
            watches[request["watch"]] = bucket.watch()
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
    with ThreadPoolExecutor(16) as pool:
        for line in sys.stdin:
            pool.submit(answer, json.loads(line))
