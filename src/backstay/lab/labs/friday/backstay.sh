# `doctor` reports the cause and suggests the next command.
backstay doctor || true
rm var/lib/crash-dump.core
# `recover` finds the backup and replays later writes from the WAL. It restores into a new directory, tests it, swaps it with
# the old one and restarts the components. The old directory is kept.
backstay recover --yes
# Take a backup of the repaired cluster.
backstay snapshot save backup/
