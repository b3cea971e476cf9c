# What a developer does on a Mac: the demo, the packages and the README's commands. .ci/run needs Linux.
name: macOS
on:
  workflow_call:
    inputs:
      runner:
        description: The label of a macOS runner
        type: string
        default: macos-15
      artifact:
        description: The id of uploaded packages to check; none to build them here
        type: string
        default: ""
permissions:
  contents: read
jobs:
  run:
    runs-on: ${{ inputs.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - if: inputs.artifact == ''
        run: |
          rustup toolchain install 1.100 --profile minimal --no-self-update
          rustup default 1.100
          cargo run --locked -- dev --demo
          deploy/release --binary target/debug/rejoin --level 1
      - if: inputs.artifact != ''
        uses: actions/download-artifact@v5
        with:
          artifact-ids: ${{ inputs.artifact }}
          path: dist
      - run: REJOIN_PACKAGES=$PWD/dist clients/packages/server
      - timeout-minutes: 15
        run: |
          tar -xf dist/rejoin-*.tar.gz --strip-components 1 -C "$RUNNER_TEMP"
          REJOIN=$RUNNER_TEMP/bin/rejoin .ci/guide README.md
