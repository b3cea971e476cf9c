# shellcheck shell=bash
# Builds the conformance adapters of the four clients. Source it in the repository's root, with the Rust adapter's path.
#
# Sets `adapters`, each as LANGUAGE=COMMAND, and `folder`, which is removed at the exit.

python=${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/rejoin/target}/clients/python-package
folder=$(mktemp -d)
trap 'jobs -p | xargs --no-run-if-empty kill; wait; rm -rf "$folder"' EXIT

[ -x "$python/bin/pip" ] || python3 -m venv "$python"
"$python/bin/pip" install --quiet --disable-pip-version-check -r clients/python/requirements-dev.txt
.ci/npm-workspace
go_environment=$(clients/go/check --environment "$folder/offline")
eval "$go_environment"
cat clients/go/rejoin/go.mod "$folder/offline" >"$folder/go.mod"
go build -C clients/go/rejoin -modfile "$folder/go.mod" -o "$folder/go" ./internal/adapter
# The copy stays as it is while Cargo builds, and the commands below have no space in a path.
cp "$1" "$folder/rust"
ln -s "$python" "$folder/python"

export PYTHONPATH=clients/python/src PYTHONDONTWRITEBYTECODE=1 GRPC_VERBOSITY=ERROR
# shellcheck disable=SC2034
adapters=(
    "python=$folder/python/bin/python clients/python/tests/adapter.py"
    "typescript=node clients/typescript/test/adapter.ts grpc"
    "go=$folder/go"
    "rust=$folder/rust"
)
