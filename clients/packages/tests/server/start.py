"""Starts a cluster, heals it, and exits without `stop` when its input closes. usage: start.py SECONDS [BINARY]"""

import sys

from rejoin.testing import start_dev_cluster

assert "pytest" not in sys.modules
start_dev_cluster(timeout=float(sys.argv[1]), binary=sys.argv[2] if sys.argv[2:] else None).heal()
print("started", flush=True)
sys.stdin.read()
