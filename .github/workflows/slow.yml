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
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests run the released commits
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: make ${{ matrix.target }} ${{ matrix.arguments }}

  pythons:
    name: make pythons
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: |
            3.13
            3.12
            3.11
      - run: make peers pythons
