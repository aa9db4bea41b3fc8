"""Decides how two states of an etcd are related. No other package has a rule of its own for that.

break_check       the sequence around each new backup: recall, compare, note, hold, release, remember
ledger            what that sequence needs of a repository, or of a folder of plain files
break_holds       which backups it holds; `releases` has when a hold ends
fingerprint       what a comparison needs of one state: numbers and hashes, but no key and no value
fingerprint_file  a fingerprint as bytes
relation          `compare`: same, ahead, behind, diverged, unrelated or unknown
archived_changes  whether a state contradicts the changes in an archive batch
key_loss          the one rule for a loss of keys
breaks            whether a state fails to continue a backup, or has lost many keys; what a recovery has decided about that
deletions         when the keys of a deletion count as back; `deletion_files` stores them
holds             what a person is told about a held backup, and when that ends; `repository_holds` reads those of a repository
events            one message for the findings of all places about the same loss
heads             the states that no other state contains
mass_deletion     finds the last revision before most keys were deleted
proof             which backups may expire: those that a later one was compared with, or that a person has released
chain             where the comparisons of all hosts leave a gap
findings          the trouble that such a gap causes
retained          `proof` and `chain`, applied to a repository
last_backups      the fingerprints of this host's last backups, in its state directory
"""
