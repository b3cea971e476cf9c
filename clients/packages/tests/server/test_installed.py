"""The installed server packages, and the clients' test clusters. ../../server prepares the folder that this runs in."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

# Far more than anything needs: it only keeps a broken package from hanging.
WAIT_SECONDS_MAX = 300
HERE = Path(__file__).parent
[WHEEL] = HERE.glob("venv/lib/*/site-packages/rejoin_server-*.dist-info")
[NPM_PACKAGE] = HERE.glob("node_modules/rejoin-server-*")

each_command = pytest.mark.parametrize("rejoin", ["venv/bin/rejoin", "node_modules/.bin/rejoin"])
each_client = pytest.mark.parametrize(
    "start", [[sys.executable, HERE / "start.py"], ["node", HERE / "start.mjs"]], ids=["python", "node"]
)


def run(*command: str | Path, status: int = 0) -> str:
    ended = subprocess.run(command, input="", capture_output=True, text=True, timeout=WAIT_SECONDS_MAX)
    assert ended.returncode == status, ended.stdout + ended.stderr
    return ended.stdout + ended.stderr


def program(path: Path, script: str) -> str:
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)
    return str(path)


def processes(folder: Path) -> list[str]:
    return [line for line in run("ps", "-A", "-ww", "-o", "args").splitlines() if str(folder) in line]


@pytest.fixture(autouse=True)
def nothing_is_left(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    temporary = tmp_path / "tmp"
    temporary.mkdir()
    monkeypatch.setenv("TMPDIR", str(temporary))
    yield
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while left := [*processes(tmp_path), *temporary.iterdir()]:
        assert time.monotonic() < deadline, left
        time.sleep(0.2)


@each_command
def test_the_demo_runs(rejoin: str) -> None:
    assert "Demo finished." in run(rejoin, "dev", "--demo")


@each_command
def test_signals_and_the_exit_status_pass_through(rejoin: str, tmp_path: Path) -> None:
    run(rejoin, "--no-such-option", status=2)
    with subprocess.Popen(
        [rejoin, "dev", "--port=0", "--json", "--data", tmp_path / "d"], stdout=subprocess.PIPE
    ) as dev:
        dev.stdout.readline()
        running = processes(tmp_path)
        dev.terminate()
        assert dev.wait(WAIT_SECONDS_MAX) == 0
    assert len(running) >= 4


@pytest.mark.parametrize("folder", [WHEEL / "licenses", NPM_PACKAGE])
def test_the_notices_are_installed(folder: Path) -> None:
    assert "wasmtime" in (folder / "THIRD-PARTY-NOTICES").read_text(encoding="utf-8")
    assert {"LICENSE-MIT", "LICENSE-APACHE", "THIRD-PARTY-RUST.html"} <= set(os.listdir(folder))


@pytest.mark.parametrize(
    "command", [[sys.executable, "-m", "pytest", "-W", "error", "partition.py"], ["node", "partition.mjs"]]
)
def test_a_conflict_across_a_partition_is_merged(command: list[str], tmp_path: Path) -> None:
    run(*command)
    assert not os.listdir(tmp_path / "tmp")


def test_the_plugin_imports_nothing_until_it_is_used() -> None:
    assert {"rejoin_pytest", "rejoin", "grpc"} & set(sys.modules) == {"rejoin_pytest"}


@each_client
@pytest.mark.parametrize("is_killed", [False, True])
def test_a_cluster_ends_with_its_program(start: list[str], is_killed: bool) -> None:
    with subprocess.Popen([*start, "120"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd="/") as owner:
        assert owner.stdout.readline() == b"started\n"
        if is_killed:
            owner.kill()
    assert owner.returncode == (-signal.SIGKILL if is_killed else 0)


@each_client
def test_the_option_beats_the_variable_the_path_and_the_package(
    start: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program(tmp_path / "rejoin", "echo from the path >&2")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert "from the path" in run(*start, "120", status=1)
    monkeypatch.setenv("REJOIN", program(tmp_path / "variable", "echo from the variable >&2"))
    assert "from the variable" in run(*start, "120", status=1)
    assert "from the option" in run(*start, "120", program(tmp_path / "option", "echo from the option >&2"), status=1)


@each_client
def test_without_a_binary_the_error_says_what_to_do(start: list[str], tmp_path: Path) -> None:
    moved = {package: package.rename(tmp_path / package.name) for package in (WHEEL, NPM_PACKAGE)}
    try:
        assert "set REJOIN to the path of the binary, or install the file" in run(*start, "120", status=1)
    finally:
        for package, hidden in moved.items():
            hidden.rename(package)


@each_client
@pytest.mark.parametrize(
    ("output", "message"),
    [("{", "no answer within"), (r'{"urls":[]}\n', "no answer within"), (r"not JSON\n", "did not start")],
    ids=["start", "fault", "stop"],
)
def test_a_binary_that_hangs_is_killed(start: list[str], output: str, message: str, tmp_path: Path) -> None:
    binary = program(tmp_path / "hangs", f"trap '' TERM; printf '{output}'; while :; do /bin/sleep 0.2; done")
    assert message in run(*start, "0.5", binary, status=1)
