name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1-bookworm
      options: --init --privileged # tests create namespaces and mounts
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # tests run the released commits
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: .ci/run
      - run: make docs
