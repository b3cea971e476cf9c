"""`exist_ok` for callers who may not create buckets, against the cluster that `cluster.py --tls` has started."""

import asyncio
import os
from typing import Any
from unittest import mock
from uuid import uuid4

import pytest

import rejoin
from rejoin import aio

NODES = os.environ["REJOIN_NODES"]
TLS = rejoin.Tls(os.environ["REJOIN_CA"])

pytestmark = pytest.mark.filterwarnings("error::UserWarning")


def connect(variable: str) -> rejoin.Client:
    return rejoin.connect(NODES, tls=TLS, token=os.environ[variable], timeout=10)


@pytest.mark.parametrize(
    "given", [{}, {"type": "counter"}, {"resolver": "shopping-cart", "edits": False, "validator": "cart-validator"}]
)
def test_any_role_in_an_existing_bucket_is_enough(given: dict[str, Any]) -> None:
    name = f"app-{uuid4().hex}"
    with connect("REJOIN_TOKEN") as admin:
        admin.create_bucket(name, **given)
    for variable in ("REJOIN_READER_TOKEN", "REJOIN_WRITER_TOKEN"):
        with connect(variable) as client:
            client.create_bucket(name, **given, exist_ok=True)
            with pytest.raises(rejoin.RefusedError, match=r"not 'grow-only-set'.*BUCKET_DIFFERS"):
                client.create_bucket(name, resolver="grow-only-set", exist_ok=True)
            with pytest.raises(rejoin.RefusedError):
                client.create_bucket(name, **given)


def test_an_absent_or_invisible_bucket_keeps_the_refusal_of_its_creation() -> None:
    invisible = uuid4().hex
    with connect("REJOIN_TOKEN") as admin, connect("REJOIN_WRITER_TOKEN") as client:
        admin.create_bucket(invisible)
        for name, cause in (("app-absent", "no bucket app-absent"), (invisible, "admin")):
            with pytest.raises(rejoin.RefusedError, match=cause) as refused:
                client.create_bucket(name, exist_ok=True)
            assert refused.value.reason == "NOT_PERMITTED"


def test_a_bucket_that_no_node_describes_is_unavailable() -> None:
    answers = [rejoin.RefusedError("refused", "NOT_PERMITTED"), rejoin.UnavailableError("no answer")]
    client = aio.Client(mock.Mock(call=mock.AsyncMock(side_effect=answers)))
    with pytest.raises(rejoin.UnavailableError):
        asyncio.run(client.create_bucket("any", exist_ok=True))


def test_a_bucket_whose_rules_cannot_be_checked_is_unavailable() -> None:
    answers = [rejoin.RefusedError("exists", "BUCKET_EXISTS"), rejoin.UnavailableError("no answer")]
    client = aio.Client(mock.Mock(call=mock.AsyncMock(side_effect=answers)))
    with pytest.raises(rejoin.UnavailableError):
        asyncio.run(client.create_bucket("any", validator="cart-validator", exist_ok=True))
