# `doctor` names the cause and the next command.
backstay doctor || true
rm var/lib/crash-dump.core
# `recover` finds the backup, and adds the later writes from etcd's log. It restores and tests a new directory, swaps it with the
# old one, and starts everything again. It keeps the old directory.
backstay recover --yes
# The repaired cluster has no backup yet.
backstay snapshot save backup/
