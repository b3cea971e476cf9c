"""What the conformance script cannot ask of documents, against the cluster that `cluster.py --tls` has started."""

import asyncio
import os
import threading
from dataclasses import dataclass, field
from typing import Any
from uuid import uuid4

import pytest

import rejoin
from rejoin import aio
from rejoin._contexts import BASES_BYTES_MAX, Contexts
from rejoin._descriptions import Description

NODES = os.environ["REJOIN_NODES"]
TLS = rejoin.Tls(os.environ["REJOIN_CA"], os.environ["REJOIN_CERT"], os.environ["REJOIN_KEY"])


def test_changes_during_a_save_are_kept_for_the_next() -> None:
    async def run() -> None:
        async with await aio.connect(NODES, tls=TLS, timeout=10) as client:
            bucket = client.bucket(uuid4().hex)
            await client.create_bucket(bucket.name, edits=True)
            await bucket.put("k", '{"prices": [0.1234567890123456789012]}')
            document = await bucket.open("k")
            await bucket.apply("k", {"to": {"theirs": 1}})
            document.value["milk"] = 1
            saving = asyncio.create_task(document.save())
            await asyncio.sleep(0)
            del document.value["milk"]
            document.value["prices"].append(2)
            await saving
            assert "milk" in (await bucket.open("k")).value
            await document.save()
            assert document.value.keys() == {"prices", "theirs"}
            assert b"[0.1234567890123456789012,2]" in ((await bucket.get("k")).value or b"")

    asyncio.run(run())


@pytest.mark.parametrize(("edits", "believed"), [(True, False), (True, None), (False, True)])
def test_an_update_works_with_a_wrong_description(edits: bool, believed: bool | None) -> None:
    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        bucket = client.bucket(uuid4().hex)
        client.create_bucket(bucket.name, edits=edits)
        bucket.put("k", '{"a":1}')
        client._inner._descriptions._remember(bucket.name, Description(merges_edits=believed), 60)
        bucket.update("k", lambda _: '{"b":1}')
        assert bucket.get("k").value == b'{"b":1}'


def test_a_session_keeps_a_bounded_size_of_documents() -> None:
    contexts = Contexts(8)
    for key in (b"a", b"b", b"b", b"c"):
        contexts.put("lists", key, b"seen", [bytes(BASES_BYTES_MAX // 2)])
    assert [bool(contexts.base("lists", key)) for key in (b"a", b"b", b"c")] == [False, True, True]


def test_the_blocking_client_runs_the_programs_code_in_the_calling_thread() -> None:
    threads = set()

    @dataclass
    class Note:
        text: str = ""

        def __post_init__(self) -> None:
            threads.add(threading.current_thread())

    def refuse(_: bytes | None) -> str:
        threads.add(threading.current_thread())
        raise KeyError("mine")

    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        bucket = client.bucket(uuid4().hex)
        client.create_bucket(bucket.name, edits=True)
        document = bucket.open("k", Note)
        document.value.text = "saved"
        document.save()
        with pytest.raises(KeyError, match="mine"):
            bucket.update("k", refuse)
        assert bucket.open("k", Note).value == Note("saved")
    assert threads == {threading.current_thread()}


@dataclass
class Mail:
    title: str = ""
    tags: list[Any] = field(default_factory=lambda: ["a", 2**63 + 1])
    limits: dict[str, int] = field(default_factory=lambda: {"a": 1, "b": 2})


@pytest.mark.parametrize("is_removal_first", [True, False])
def test_a_removed_default_member_stays_removed_beside_a_concurrent_addition(is_removal_first: bool) -> None:
    rule = """import { record, each, union, latest } from "rejoin";
        export const merge = record({ tags: union, limits: each(latest) }, latest);"""
    with rejoin.connect(NODES, tls=TLS, timeout=60) as client:
        bucket = client.bucket(uuid4().hex)
        client.create_bucket(bucket.name, edits=True, w=3, resolver=client.push_script("mail.js", rule).digest)
        bucket.put("k", '{"title":"t"}')
        remover, adder = bucket.open("k", Mail), bucket.open("k", Mail)
        remover.value.tags.pop()
        del remover.value.limits["a"]
        adder.value.tags.append("c")
        adder.value.limits["c"] = 3
        for document in (remover, adder) if is_removal_first else (adder, remover):
            document.save()
        merged = bucket.open("k", Mail).value
        assert (set(merged.tags), merged.limits) == ({"a", "c"}, {"b": 2, "c": 3})
