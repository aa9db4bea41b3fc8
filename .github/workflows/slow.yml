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

  oldest-rust:
    name: Rust 1.100
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: rust:1.100-bookworm # rust-version in native/Cargo.toml
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: PYO3_NO_PYTHON=1 cargo check --locked && cargo test --locked --no-default-features
        working-directory: native
