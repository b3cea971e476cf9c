#!/usr/bin/env python3
"""Runs the programs of a client's README against a secured cluster, with a token that may only read and write.

usage: secured_readme.py README FOLDER COMMAND [ARGUMENT ...]

A program is a block with the mark `guide: file` that names a node of `rejoin dev`. It is written to FOLDER, and its
path is appended to the command. An administrator runs it first, which creates its buckets. Both runs must succeed;
what a program prints is left to .ci/guide.

Invariant: only the way in which a program connects is changed.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

from cluster import Cluster, exit_on_sigterm

# Far more than any program needs: it only keeps a broken one from hanging.
RUN_TIMEOUT_S = 600
FILE_BLOCK = re.compile(r"<!-- guide: file (\S+) -->\n```\w+\n(.*?\n)```", re.DOTALL)
DEV_NODE = re.compile(r"(?:http://)?127\.0\.0\.1:700([123])")
# By file suffix, the replacements that make a program use TLS and the token in REJOIN_TOKEN.
CONNECTIONS = {
    ".py": {
        r"\A": "import os\n",
        r"\.connect\([^)]*": r'\g<0>, tls=rejoin.Tls(os.environ["REJOIN_CA"]), token=os.environ["REJOIN_TOKEN"]',
    },
    ".mts": {r"\bconnect\(\{": r"\g<0> token: process.env.REJOIN_TOKEN,"},
    ".go": {
        r"package main\n": r'\g<0>import ("crypto/tls"; environment "os")\n',
        r"rejoin\.Config\{": r'\g<0>TLS: &tls.Config{}, Token: environment.Getenv("REJOIN_TOKEN"), ',
    },
}
# Where the programs in Python, Node and Go find the cluster's authority.
CA_VARIABLES = ("REJOIN_CA", "NODE_EXTRA_CA_CERTS", "SSL_CERT_FILE")


def secured(source: str, suffix: str, urls: list[str]) -> str:
    for pattern, replacement in CONNECTIONS[suffix].items():
        source = re.sub(pattern, replacement, source)
    return DEV_NODE.sub(lambda node: urls[int(node[1]) - 1], source)


def main(arguments: list[str]) -> None:
    if len(arguments) < 3:
        sys.exit(__doc__)
    readme, folder, *command = arguments
    blocks = FILE_BLOCK.findall(Path(readme).read_text())
    programs = [(Path(folder, name), source) for name, source in blocks if DEV_NODE.search(source)]
    if not programs:
        sys.exit(f"{readme} has no program that connects to `rejoin dev`")
    exit_on_sigterm()
    with Cluster(tls=True) as cluster:
        environment = os.environ | dict.fromkeys(CA_VARIABLES, cluster.credentials["REJOIN_CA"])
        for path, source in programs:
            path.write_text(secured(source, path.suffix, cluster.urls))
            for variable in ("REJOIN_TOKEN", "REJOIN_APPLICATION_TOKEN"):
                print(f"{readme}: {path.name} with {variable}", flush=True)
                environment["REJOIN_TOKEN"] = cluster.tokens[variable]
                subprocess.run([*command, str(path)], env=environment, timeout=RUN_TIMEOUT_S, check=True)


if __name__ == "__main__":
    main(sys.argv[1:])
