#!/bin/sh
# Runs a node that may have few files open at a time, and fewer still unless it raises its soft limit.
ulimit -n "$REJOIN_TEST_FILES" && ulimit -Sn 64 && exec "$REJOIN_TEST_BINARY" "$@"
