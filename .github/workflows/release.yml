# Builds and tests the files of a tag such as v0.3.0, and attaches them to a draft, which a maintainer publishes.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  recovery:
    uses: ./.github/workflows/recovery.yml

  build:
    needs: [test, recovery]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1-bookworm
      options: --init --privileged # the packages are installed in a private namespace
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      - name: Build, and sign if the repository has a key
        shell: bash
        env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
        run: |
          key=
          if [ -n "$RELEASE_KEY" ]; then
            key=$(mktemp)
            trap 'rm -f "$key" "$key.pub"' EXIT
            printf '%s\n' "$RELEASE_KEY" >"$key"
            ssh-keygen -y -f "$key" >"$key.pub"
          fi
          unset RELEASE_KEY
          make release VERSION="${GITHUB_REF_NAME#v}" KEY="$key"
      - run: make test-release
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: build/release/
          if-no-files-found: error

  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." "${GITHUB_REF_NAME#v}"/*
