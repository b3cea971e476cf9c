"""Checks that the clients and the Helm chart have the version of the Cargo workspace.

The Go client names none: a Go module takes its version from a tag.
"""

import json
import re
import sys
import tomllib
from collections.abc import Iterator
from typing import Any

from nodes import ROOT


def read(name: str) -> Any:
    parse = tomllib.loads if name.endswith(".toml") else json.loads
    return parse((ROOT / name).read_text())


def versions() -> Iterator[tuple[str, str]]:
    """Each place that names the version, and what it says."""
    yield "clients/python/pyproject.toml", read("clients/python/pyproject.toml")["project"]["version"]
    if (rust := read("src/client/Cargo.toml")["package"]["version"]) != {"workspace": True}:
        yield "src/client/Cargo.toml", rust

    lock = read("package-lock.json")
    yield "package-lock.json", lock["version"]
    for folder in ("", *read("package.json")["workspaces"]):
        file = f"{folder or '.'}/package.json"
        for place, package in ((file, read(file)), (f"package-lock.json, for {file},", lock["packages"][folder])):
            if package.get("name") == "rejoin-client":
                yield place, package["version"]
            elif required := package.get("dependencies", {}).get("rejoin-client"):
                yield place, required

    chart = "deploy/kubernetes/Chart.yaml"
    fields = dict(re.findall(r'^(\w+): "?([^"\n]*)', (ROOT / chart).read_text(), re.MULTILINE))
    for field in ("version", "appVersion"):
        yield f"{field} in {chart}", fields[field]


def main() -> None:
    wanted = read("Cargo.toml")["workspace"]["package"]["version"]
    if faults := [f"{place} has {found}, but Cargo.toml {wanted}" for place, found in versions() if found != wanted]:
        sys.exit("\n".join(faults))
    print(f"the clients and the chart have version {wanted}")


if __name__ == "__main__":
    main()
