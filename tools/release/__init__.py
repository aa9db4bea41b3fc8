"""Everything that a version is published with, from one commit: `make release VERSION=0.3.0`, into build/release/0.3.0.

    __main__     takes the commit, names the version in a copy of it, and starts `build` there
    names        the version and the addresses, and the files that name them
    build        the order of the steps
    compilers    a pinned Rust and gcc for both machines
    files        what a host gets: backstay with its own Python, as archive, image and package
    packages     .deb and .rpm
    contents     the list of everything that is inside (SBOM)
    sums         SHA256SUMS and its signature

The same commit, version and packages of Debian and conda-forge give the same bytes, wherever the checkout is.
`make test-release` installs each file where people use it.
"""
