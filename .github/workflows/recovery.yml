name: recovery

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  suite:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1-bookworm
      options: --init --privileged # tests create namespaces and mounts
    strategy:
      fail-fast: false
      matrix:
        target: [test-extended, test-recovery, soak]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # tests run the released commits
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: make ${{ matrix.target }}
