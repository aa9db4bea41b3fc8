"""The `backstay run` command, which systemd timers and pods invoke to take scheduled backups."""
