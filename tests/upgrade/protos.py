"""Compares the .proto files with the descriptors of the latest release.

usage: protos.py BUF

The encoding of every message must stay, so a deleted field leaves its number reserved. Clients generate code from
`rejoin.v1`, so its names count too. One of them may go if the release had deprecated it, or the changelog names it.
"""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

from changelog import ADVICE, is_announced
from nodes import GOLDEN, ROOT, latest_release

DESCRIPTORS = GOLDEN / latest_release() / "descriptors.binpb"
# The exit status of `buf breaking` if it has findings.
HAS_FINDINGS = 100


def run(buf: str, *words: str) -> str:
    done = subprocess.run([buf, *words], cwd=ROOT / "proto", stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode not in (0, HAS_FINDINGS):
        sys.exit(f"`buf {words[0]}` exits {done.returncode}")
    return done.stdout


def breaking(buf: str, category: str, path: str) -> list[Any]:
    config = json.dumps({"version": "v2", "breaking": {"use": [category]}})
    found = run(
        buf, "breaking", "--config", config, "--path", path, "--against", str(DESCRIPTORS), "--error-format=json"
    )
    return [json.loads(line) for line in found.splitlines()]


def deprecated(parent: Any, path: str = "", *, is_inherited: bool = False) -> Iterator[str]:
    """Dotted paths within a file, such as `Message.field`. What a deprecated message contains is deprecated too."""
    for kind in ("messageType", "nestedType", "enumType", "field", "service", "method"):
        for child in parent.get(kind, []):
            is_deprecated = is_inherited or child.get("options", {}).get("deprecated", False)
            if is_deprecated:
                yield path + child["name"]
            yield from deprecated(child, f"{path}{child['name']}.", is_inherited=is_deprecated)


def may_go(finding: Any, deprecated_paths: set[str]) -> bool:
    if not finding["type"].endswith("_NO_DELETE"):
        return False
    # As in `Previously present field "3" with name "replace" on message "CreateBucketRequest" was deleted.`
    name, *parents = re.findall(r'"([A-Za-z][\w.]*)"', finding["message"]) or [""]
    return bool(name) and (".".join([*parents, name]) in deprecated_paths or is_announced(name))


def files_of(buf: str, source: str) -> list[Any]:
    return list(json.loads(run(buf, "build", source, "--output=-#format=json"))["file"])


def fields_of(files: list[Any], name: str) -> list[Any]:
    messages = {f"{file['package']}.{each['name']}": each for file in files for each in file.get("messageType", [])}
    return list(messages[name].get("field", []))


def is_only_renamed(finding: Any, released: list[Any], todays: list[Any]) -> bool:
    """Whether a method's request or response has another name, but the same fields."""
    if finding["type"] not in ("RPC_SAME_REQUEST_TYPE", "RPC_SAME_RESPONSE_TYPE"):
        return False
    old, new = re.findall(r'"([\w.]+)"', finding["message"])[-2:]
    return fields_of(released, old) == fields_of(todays, new)


def main(buf: str) -> None:
    released, todays = files_of(buf, str(DESCRIPTORS)), files_of(buf, ".")
    deprecated_paths = {path for file in released if file["package"] == "rejoin.v1" for path in deprecated(file)}
    encodings = [each for each in breaking(buf, "WIRE", "rejoin") if not is_only_renamed(each, released, todays)]
    names = [finding for finding in breaking(buf, "FILE", "rejoin/v1") if not may_go(finding, deprecated_paths)]
    if encodings or names:
        sys.exit("\n".join([*(finding["message"] for finding in encodings + names), *([ADVICE] if names else [])]))
    print(f"the .proto files are compatible with {latest_release()}")


if __name__ == "__main__":
    main(sys.argv[1])
