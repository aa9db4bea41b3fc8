"""What every package needs from Python and the process: clocks, child processes and the Rust extension.

child_processes  starts other programs, and backstay's own modules
child_cleanup    cleans up after a parent that was killed
clock            the time, as a parameter
closeable        base classes for `with` and `async with`
eager_imports    resolves lazy imports before a service or a recovery starts
kubelet_settings reads the flags and the configuration of a host's kubelet
malloc           returns freed memory to the system
native           loads the Rust extension
signals          turns signals into exceptions
sudo_path        the programs that sudo does not find
wait             polls until a deadline
workers          runs work on threads, with a time limit
"""
