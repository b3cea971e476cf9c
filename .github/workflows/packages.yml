# Builds and uploads the files of a release for one platform. Another job then checks a copy of them.
#
# Invariant: the job that builds restores no cache, and runs nothing from PyPI, npm or conda. It takes crates by their
# checksums in Cargo.lock, the libraries of an old glibc by theirs in deploy/sysroot, and tools from its image, from Debian's
# signed archive, from rustup and from micromamba's own action.
name: Packages
on:
  workflow_call:
    inputs:
      runner:
        description: The label of an Ubuntu or macOS runner
        type: string
        required: true
    outputs:
      artifact:
        description: The id of the upload. Any job can replace an artifact under its name, but not under its id
        value: ${{ jobs.build.outputs.artifact }}
permissions:
  contents: read
jobs:
  build:
    runs-on: ${{ inputs.runner }}
    timeout-minutes: 300
    # The image of the release takes its glibc from Debian 12.
    container: ${{ startsWith(inputs.runner, 'ubuntu') && 'rust:1.100-bookworm' || '' }}
    outputs:
      artifact: ${{ steps.upload.outputs.artifact-id }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - if: runner.os == 'Linux'
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates dpkg-dev g++ libclang-dev python3 zstd
      - if: runner.os == 'Linux'
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - if: runner.os == 'macOS'
        run: rustup toolchain install 1.100 --profile minimal --no-self-update && rustup default 1.100
      - run: deploy/release --tag "$GITHUB_REF_NAME"
      - id: upload
        uses: actions/upload-artifact@v4
        with:
          name: packages-${{ inputs.runner }}
          path: dist
          if-no-files-found: error
  check-linux:
    if: startsWith(inputs.runner, 'ubuntu')
    needs: build
    uses: ./.github/workflows/run.yml
    with:
      runner: ${{ inputs.runner }}
      sections: release
      artifact: ${{ needs.build.outputs.artifact }}
  check-macos:
    if: startsWith(inputs.runner, 'macos')
    needs: build
    uses: ./.github/workflows/macos.yml
    with:
      runner: ${{ inputs.runner }}
      artifact: ${{ needs.build.outputs.artifact }}
