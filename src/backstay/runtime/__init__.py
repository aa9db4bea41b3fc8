"""Runtime utilities shared by all packages, such as clocks, child processes and the Rust extension.

* `child_processes` starts external commands and backstay's own modules.
* `child_cleanup` cleans up after a parent process is killed.
* `clock` provides an injectable clock.
* `closeable` provides base classes for `with` and `async with`.
* `eager_imports` resolves lazy imports before a service or a recovery starts.
* `kubelet_settings` reads the flags and configuration of a host's kubelet.
* `malloc` returns freed memory to the system.
* `native` loads the Rust extension.
* `signals` converts signals to exceptions.
* `sudo_path` finds binaries that are not on sudo's PATH.
* `wait` polls until a deadline.
* `workers` runs jobs in threads with a timeout.
"""
