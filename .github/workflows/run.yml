# Calls .ci/run for the other workflows.
name: Run
on:
  workflow_call:
    inputs:
      sections:
        description: The argument of .ci/run; none for the gate
        type: string
        default: ""
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # Debian 12 sets the oldest glibc that the packages run on. Some tests need root, mounts and network namespaces.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          # The checks read earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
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
          key: gate-${{ hashFiles('**/Cargo.lock', 'Cargo.toml', '.github/workflows/run.yml') }}
      # The checkout belongs to the runner's user.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ inputs.sections }}
        env:
          REJOIN_TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - if: inputs.sections == 'release'
        uses: actions/upload-artifact@v4
        with:
          name: packages
          path: dist
          if-no-files-found: error
