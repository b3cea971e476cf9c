"""Scripts and their warnings, against the cluster that `cluster.py --tls` has started."""

import asyncio
import os
from pathlib import Path
from uuid import uuid4

import pytest

import rejoin
from rejoin import aio

NODES = os.environ["REJOIN_NODES"]
TLS = rejoin.Tls(os.environ["REJOIN_CA"], os.environ["REJOIN_CERT"], os.environ["REJOIN_KEY"])
SCRIPT = Path(__file__).parents[2] / "conformance/append.js"


@pytest.mark.filterwarnings("error::UserWarning")
def test_an_unlawful_script_is_pushed_but_bound_only_with_an_override(caplog: pytest.LogCaptureFixture) -> None:
    async def push_again() -> rejoin.Plugin:
        async with await aio.connect(NODES, tls=TLS, timeout=10) as client:
            return await client.push_script(SCRIPT.name, SCRIPT.read_bytes())

    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        plugin = client.push_script(SCRIPT.name, SCRIPT.read_text())
        assert (plugin.name, plugin.version, plugin.grade) == ("append", "1.0.0", 0)
        assert "plugin append: fetch is not available" in caplog.text
        assert asyncio.run(push_again()) == plugin

        name = uuid4().hex
        with pytest.raises(rejoin.RefusedError, match="not commutative"):
            client.create_bucket(name, resolver=plugin)
        client.create_bucket(name, resolver=plugin, allow_unlawful=True)
        assert any(line.startswith(f"bucket {name}: ") and "not commutative" in line for line in caplog.messages)
        written = client.bucket(name).put("k", '{"items": [], "title": "new"}')
        assert "title" in "".join(written.warnings)


def test_a_forced_delete_skips_the_validator() -> None:
    keep = SCRIPT.with_name("keep.js")
    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        kept = client.bucket(uuid4().hex)
        client.create_bucket(kept.name, validator=client.push_script(keep.name, keep.read_text()))
        kept.put("k", "1")
        with pytest.raises(rejoin.RefusedError, match="keys are kept"):
            kept.delete("k")
        kept.delete("k", force=True)
        assert kept.get("k").value is None


def test_an_existing_bucket_warns_that_it_keeps_its_earlier_rule(recwarn: pytest.WarningsRecorder) -> None:
    name, source = f"r{uuid4().hex}", SCRIPT.with_name("keep.js").read_text()
    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        first = client.push_script(f"{name}.js", source.replace("kept", name))
        for same in (first, first, name, f"{name}@1.0.0"):
            client.create_bucket(name, validator=same, exist_ok=True)
        assert not [warning for warning in recwarn if name in str(warning.message)]
        for changed in (client.push_script(f"{name}.js", source.replace("kept", f"{name}!")), name):
            with pytest.warns(UserWarning, match=f"'{name}@1.0.0', not '{name}@.*`rejoin deploy`"):
                client.create_bucket(name, validator=changed, exist_ok=True)
