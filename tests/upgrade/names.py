"""Checks that everything in tests/golden/names.txt is still offered, unless the changelog says that it has gone.

usage: names.py BINARY            checks
       names.py --write BINARY    replaces the list with what the binary and the sources offer; for a release

Invariant: the list loses a line only in the commit that records a release.
"""

import argparse
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from changelog import ADVICE, is_announced
from client_names import client_names
from command_names import command_names, setting_names
from nodes import GOLDEN, ROOT, CheckError
from served_names import served_names

LIST = GOLDEN / "names.txt"


def documented_names(binary: Path, root: Path) -> Iterator[str]:
    """Error reasons, and metrics that need TLS or a collector. Other checks keep both pages true to the source."""
    program = binary.read_bytes()
    for reason in re.findall(r"^\| `([A-Z][A-Z_0-9]+)`", (root / "docs/errors.md").read_text(), re.MULTILINE):
        if reason.encode() in program:
            yield f"reason {reason}"
    rows = re.findall(r"^\| `(rejoin_\w+)`<br>(\w+)([^|]*)", (root / "docs/metrics.md").read_text(), re.MULTILINE)
    for name, kind, labels in rows:
        yield f"metric {name} is a {kind}"
        yield from (f"metric {name} by {label}" for label in re.findall(r"`(\w+)`", labels))


def offered_names(binary: Path, root: Path) -> set[str]:
    names = client_names(root) | set(documented_names(binary, root))
    return names | command_names(binary) | setting_names(binary) | served_names(binary)


def listed_at_release() -> set[str]:
    """The list as it was committed with the latest line of releases.txt."""

    def git(*words: str) -> str:
        return subprocess.run(["git", *words], cwd=GOLDEN, capture_output=True, text=True, check=False).stdout

    commit = git("log", "-1", "--format=%H", "--", "releases.txt").strip()
    if not commit:
        print(f"skipped: without git history, lines that were taken off {LIST.name} are not found")
        return set()
    return set(git("show", f"{commit}:./{LIST.name}").splitlines())


def unannounced(gone: set[str]) -> list[str]:
    """The changelog has to quote a name's last word. That covers its parts too, such as the flags of a command."""
    subjects = {name: re.sub(r" is a \w+$", "", name) for name in gone}
    announced = {subject for subject in subjects.values() if is_announced(re.findall(r"[\w/{}-]+", subject)[-1])}
    return sorted(
        name
        for name, subject in subjects.items()
        if not any(re.match(rf"{re.escape(whole)}(?![\w/-])", subject) for whole in announced)
    )


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--write", action="store_true")
    parser.add_argument("binary", type=Path)
    arguments = parser.parse_args()

    offered = offered_names(arguments.binary.resolve(), ROOT)
    if arguments.write:
        LIST.write_text("".join(f"{name}\n" for name in sorted(offered)))
        return
    released = set(LIST.read_text().splitlines())
    faults = [f"no longer offered: {name}" for name in unannounced(released - offered)]
    faults += [f"taken off the list: {name}" for name in sorted(listed_at_release() - released)]
    if faults or not released:
        sys.exit("\n".join([*faults, ADVICE]))
    kept = len(released & offered)
    print(f"{kept} released names are offered, and the changelog names the other {len(released) - kept}")


if __name__ == "__main__":
    try:
        main()
    except CheckError as error:
        sys.exit(str(error))
