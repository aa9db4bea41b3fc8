"""Rolls a backup forward: adds the later entries of a member's write-ahead log, if it is proven that the log continues the backup.

    with open_log(data_directory) as log:
        rolled = plan(backup, log)                      what the log would add; writes nothing
        rolled = save(backup, log, target, disk=disk)   the same, and writes a snapshot

member_log   opens the log and what is left of the member's database
proof        decides whether the log continues the backup, and after which entry
replay       applies entries, with little memory
releases     finds entries whose effect depends on the release of etcd
witnesses    compares the result with the damaged database and with the archive
report       what was added, and where the log ends
roll         combines all of this, and writes the file
source       opens a snapshot and a log for `snapshot restore`
"""

from backstay.snapshot.roll_forward.report import RollForward
lazy from backstay.snapshot.roll_forward.member_log import MemberLog, open_log
lazy from backstay.snapshot.roll_forward.roll import open_rolled, plan

__all__ = ["MemberLog", "RollForward", "open_log", "open_rolled", "plan"]
