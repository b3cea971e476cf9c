"""The files of a release, built once for all tests, and the commands that the tests run."""

import functools
import json
import os
import subprocess
import tempfile
import time
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
DEPLOY = REPOSITORY / "deploy"
REJOIN = os.environ["REJOIN"]
# Far more than anything needs: it only keeps a broken deployment from hanging.
WAIT_SECONDS_MAX = 120


def run(*command, **options):
    """The standard output of a command that must succeed."""
    words = [str(word) for word in command]
    ended = subprocess.run(words, capture_output=True, text=True, timeout=WAIT_SECONDS_MAX, check=False, **options)
    assert ended.returncode == 0, f"{' '.join(words)}: exit status {ended.returncode}\n{ended.stdout}{ended.stderr}"
    return ended.stdout


def eventually(attempt):
    """Repeats the attempt until it raises nothing, and returns its result."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while True:
        try:
            return attempt()
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def new_folder():
    folder = Path(tempfile.mkdtemp(dir=os.environ["SCRATCH"]))
    folder.chmod(0o755)
    return folder


def build_release(**options):
    out = new_folder()
    # The time is given, because a copy of the sources may have no commits.
    environment = {**os.environ, "SOURCE_DATE_EPOCH": "1700000000"}
    run(DEPLOY / "release", "--binary", REJOIN, "--out", out, "--level", 1, env=environment, **options)
    return out


@functools.cache
def release():
    return Path(os.environ.get("REJOIN_PACKAGES") or build_release())


def release_file(ending):
    [file] = release().glob(f"*{ending}")
    return file


@functools.cache
def version():
    return run(REJOIN, "--version").split()[1]


@functools.cache
def image():
    """The root file system of the image, and its `config`, both as other people's tools read them."""
    folder = new_folder()
    layout = f"{folder}/layout:{version()}"
    run("skopeo", "--insecure-policy", "copy", f"oci-archive:{release_file('.oci.tar')}:{version()}", f"oci:{layout}")
    run("umoci", "raw", "unpack", "--image", layout, folder / "root")
    return folder / "root", json.loads(run("skopeo", "inspect", "--config", f"oci:{layout}"))["config"]
