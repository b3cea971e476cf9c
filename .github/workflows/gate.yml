name: Gate
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: gate-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  gate:
    uses: ./.github/workflows/run.yml
  arm64:
    uses: ./.github/workflows/run.yml
    with:
      runner: ubuntu-24.04-arm
      sections: build demo test guides packages
  macos:
    uses: ./.github/workflows/macos.yml
