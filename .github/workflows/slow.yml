name: slow suites

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suite:
    name: make ${{ matrix.target }} ${{ matrix.arguments }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1-bookworm
      options: --init --privileged # tests create namespaces, mounts and virtual machines
    strategy:
      fail-fast: false
      matrix:
        include:
          - target: test-kubernetes
          - target: test-cluster
          - target: labs
          - target: fuzz
          - target: etcd-suite
          - target: soak
            arguments: MINUTES=300
          # In two parts, because a job may take six hours.
          - target: test-endurance
            arguments: PYTEST_ARGS='-k upgrade'
          - target: test-endurance
            arguments: PYTEST_ARGS='-k "not upgrade"'
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # tests run the released commits
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: make ${{ matrix.target }} ${{ matrix.arguments }}

  pythons:
    name: make pythons
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: |
            3.15
            3.14
            3.13
            3.12
            3.11
      - run: make peers pythons

  oldest-rust:
    name: Rust 1.85
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: rust:1.85-bookworm # rust-version in native/Cargo.toml
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: apt-get -qq update && apt-get -qq install --no-install-recommends python3
      - run: cargo check --locked && cargo test --locked --no-default-features
        working-directory: native
