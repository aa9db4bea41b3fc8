"""Roll a backup forward by applying later entries from a member's WAL, after verifying that the WAL follows on from the
backup.

    with open_log(data_directory) as log:
        rolled = plan(backup, log)                      # report what the WAL would add, without writing
        rolled = save(backup, log, target, disk=disk)   # the same, but also write a snapshot

* `member_log` opens the WAL and the readable parts of the member's database.
* `proof` determines whether the WAL follows on from the backup, and from which entry.
* `replay` applies entries using little memory.
* `releases` detects entries whose effect depends on the etcd release.
* `witnesses` cross-checks the result against the corrupt database and the change archive.
* `report` describes what was added and where the WAL ends.
* `roll` combines these steps and writes the file.
* `source` opens a snapshot and a WAL for `snapshot restore`.
"""

from backstay.snapshot.roll_forward.report import RollForward
lazy from backstay.snapshot.roll_forward.member_log import MemberLog, open_log
lazy from backstay.snapshot.roll_forward.roll import open_rolled, plan

__all__ = ["MemberLog", "RollForward", "open_log", "open_rolled", "plan"]
