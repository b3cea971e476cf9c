"""Puts two carts that conflict, and prints their merge. usage: merge.py NODE KEY"""

import sys

import rejoin

node, key = sys.argv[1:]
with rejoin.connect(node, timeout=10) as client:
    carts = client.bucket("carts")
    carts.put(key, '{"items":{"bread":2}}', w=3)
    carts.put(key, '{"items":{"eggs":12}}', w=3)
    print((carts.get(key).value or b"").decode())
