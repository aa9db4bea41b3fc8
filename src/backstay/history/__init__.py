"""Compares versions of etcd's data to detect data loss (a history break). All such comparison rules are in this
package.

    break_check       the steps around each new backup: recall, compare, note, hold, release, remember
    ledger            the storage interface for those steps, for a repository or a directory of plain files
    break_holds       selects the backups to put on hold; `releases` decides when a hold is released
    fingerprint       a summary of etcd's data for comparisons: numbers and hashes, but no keys or values
    fingerprint_file  serialises fingerprints
    relation          `compare`: same, ahead, behind, diverged, unrelated or unknown
    archived_changes  checks etcd's data against the changes in an archive batch
    key_loss          the threshold for a mass loss of keys
    breaks            detects diverged history and lost keys, and checks whether a recovery accepted the loss
    deletions         decides when deleted keys count as restored; `deletion_files` stores them
    holds             reports held backups to the operator; `repository_holds` reads a repository's holds
    events            merges the findings from all destinations about the same loss into one message
    heads             finds the versions of the data that no other version contains
    mass_deletion     finds the last revision before most keys were deleted
    proof             selects the backups that may expire: compared with a later one, or released by an operator
    chain             finds gaps in the chain of comparisons across all hosts
    findings          reports those gaps
    retained          applies `proof` and `chain` to a repository
    last_backups      stores the fingerprints of this host's last backups in its state directory
"""
