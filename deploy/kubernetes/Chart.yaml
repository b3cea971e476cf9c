apiVersion: v2
name: rejoin
description: A leaderless key-value store whose conflicts are resolved by WebAssembly that you upload
type: application
version: 0.6.0
appVersion: "0.6.0"
# The `sleep` action of a preStop hook.
kubeVersion: ">=1.30.0-0"
