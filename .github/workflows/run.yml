# Calls .ci/run for the other workflows.
name: Run
on:
  workflow_call:
    inputs:
      sections:
        description: The argument of .ci/run; none for the gate
        type: string
        default: ""
      runner:
        description: The label of an Ubuntu runner
        type: string
        default: ubuntu-24.04
      artifact:
        description: The id of uploaded packages, for the section `release` to check
        type: string
        default: ""
permissions:
  contents: read
jobs:
  run:
    runs-on: ${{ inputs.runner }}
    timeout-minutes: 300
    # Some tests need root, mounts and network namespaces.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          # The checks read earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - if: inputs.sections == ''
        uses: actions/cache@v4
        with:
          path: |
            ~/.cache/rejoin/target
            /usr/local/cargo/registry
          key: gate-${{ runner.arch }}-${{ hashFiles('**/Cargo.lock', 'Cargo.toml', '.github/workflows/run.yml') }}
      # The checkout belongs to the runner's user.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - if: inputs.artifact != ''
        uses: actions/download-artifact@v5
        with:
          artifact-ids: ${{ inputs.artifact }}
          path: dist
      - run: .ci/run ${{ inputs.sections }}
        env:
          REJOIN_PACKAGES: ${{ inputs.artifact != '' && 'dist' || '' }}
