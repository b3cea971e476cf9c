"""Checks that everything in tests/golden/names.txt is still offered, and that this list has never lost a line.

usage: names.py BINARY            checks
       names.py --add BINARY      adds what the binary and the sources offer to the list; for a release
"""

import argparse
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from client_names import client_names
from command_names import command_names, setting_names
from nodes import ROOT, CheckError
from served_names import served_names

LIST = ROOT / "tests/golden/names.txt"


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


def offered_names(binary: Path, root: Path, released: set[str]) -> set[str]:
    names = client_names(root) | set(documented_names(binary, root))
    names |= command_names(binary, released)
    return names | setting_names(binary, released - names) | served_names(binary)


def ever_listed() -> set[str]:
    """The lines of all committed versions of the list."""
    words = ["git", "log", "--patch", "--follow", "--format=", "--no-color", "--no-ext-diff", "--", str(LIST)]
    log = subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=False)
    if log.returncode:
        print(f"skipped: without git history, lines that were taken off {LIST.name} are not found")
    return set(re.findall(r"^\+([a-z].*)$", log.stdout, re.MULTILINE))


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--add", action="store_true")
    parser.add_argument("binary", type=Path)
    arguments = parser.parse_args()

    released = set(LIST.read_text().splitlines())
    offered = offered_names(arguments.binary.resolve(), ROOT, released)
    if arguments.add:
        LIST.write_text("".join(f"{name}\n" for name in sorted(released | offered)))
        return
    faults = [f"no longer offered: {name}" for name in sorted(released - offered)]
    faults += [f"taken off the list: {name}" for name in sorted(ever_listed() - released)]
    if faults or not released:
        sys.exit(
            "\n".join([*faults, "A released name stays. Keep it as a deprecated spelling; see docs/upgrading.md."])
        )
    print(f"all {len(released)} released names are offered")


if __name__ == "__main__":
    try:
        main()
    except CheckError as error:
        sys.exit(str(error))
