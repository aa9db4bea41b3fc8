name: Set up
description: Installs the tools in a container of Debian 12 that has Rust, and restores the cache of etcd releases.
runs:
  using: composite
  steps:
    - name: Install Debian's packages, rustfmt and clippy
      shell: bash
      run: |
        apt-get -qq update
        apt-get -qq install --no-install-recommends python3-venv python3-dev npm iproute2 zstd
        rustup component add rustfmt clippy
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
    - uses: actions/setup-go@v7
      with:
        go-version: stable
        cache: false
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - name: Install Python, which is too old in Debian 12
      shell: bash
      run: |
        micromamba create --yes --quiet --prefix /opt/python --channel conda-forge "python=$(cat .python-version)"
        ln -s "/opt/python/bin/python$(cat .python-version)" /usr/local/bin/
    - uses: actions/cache@v6
      with:
        path: ~/.cache/backstay/peers
        key: peers-${{ runner.arch }}-${{ hashFiles('tools/peers/**') }}
