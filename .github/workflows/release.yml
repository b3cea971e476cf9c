name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  gate:
    uses: ./.github/workflows/run.yml
  # Not a matrix, whose jobs would share one output.
  linux-amd64:
    uses: ./.github/workflows/packages.yml
    with:
      runner: ubuntu-24.04
  linux-arm64:
    uses: ./.github/workflows/packages.yml
    with:
      runner: ubuntu-24.04-arm
  macos-arm64:
    uses: ./.github/workflows/packages.yml
    with:
      runner: macos-15
  draft:
    needs: [gate, linux-amd64, linux-arm64, macos-arm64]
    # Rejoin is untested on macOS, so its packages are added only if they have passed.
    if: ${{ !cancelled() && needs.gate.result == 'success' && needs.linux-amd64.result == 'success' && needs.linux-arm64.result == 'success' }}
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # One step each, because a missing id among several is only a warning.
      - uses: actions/download-artifact@v5
        with:
          artifact-ids: ${{ needs.linux-amd64.outputs.artifact }}
          path: platforms/linux-amd64
      - uses: actions/download-artifact@v5
        with:
          artifact-ids: ${{ needs.linux-arm64.outputs.artifact }}
          path: platforms/linux-arm64
      - if: needs.macos-arm64.result == 'success'
        uses: actions/download-artifact@v5
        with:
          artifact-ids: ${{ needs.macos-arm64.outputs.artifact }}
          path: platforms/macos-arm64
      - run: |
          mkdir dist
          mv platforms/*/rejoin* dist
          cat platforms/*/SHA256SUMS >dist/SHA256SUMS
      - run: .ci/draft-release "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
