"""Pure functions that describe the state of the cluster before a bootstrap, in the form that the cluster health
assessment expects.

Members on other hosts are described by querying them if they are running, and from the summaries that the operator
passes with `--seen`.
"""

from dataclasses import replace

from backstay.history.fingerprint import Fingerprint
from backstay.history.heads import KnownState
from backstay.recover.bootstrap.facts import RecoverFacts
from backstay.recover.peers import unasked
from backstay.verdict.state import HERE, ClusterState, Data, MemberState, RaftLog, Source, Status


def state_of(facts: RecoverFacts) -> ClusterState:
    """Return the state of the old cluster, with this host's member listed first."""
    own = MemberState(host=HERE, name=facts.cluster_name, status=Status.STOPPED, is_examined=True, data=Data.NONE)
    if facts.own_data is not None and not facts.old.was_emptied:
        own = replace(facts.own_data.member, host=HERE)
    if facts.is_healthy:  # A healthy member has data, even if its disk was wiped earlier.
        own = replace(own, status=Status.SERVES, data=Data.UNKNOWN)
    others = {member.host: member for member in (unasked(other, facts.etcd) for other in facts.old.others)}
    others |= {member.host: member for member in facts.running}
    for line in facts.seen:
        listed = others.get(line.name)
        is_running = listed is not None and listed.status is not Status.SILENT
        status = listed.status if listed is not None and is_running else Status.STOPPED
        others[line.name] = replace(line.member, status=status, is_learner=listed is None or listed.is_learner)
    others.pop(facts.cluster_name, None)
    return ClusterState(
        members=(own, *others.values()),
        sources=facts.choice.known,
        max_key_loss=facts.choice.max_key_loss,
    )


def source_of(facts: RecoverFacts) -> Source:
    """Convert the chosen recovery source into the `Source` that the health assessment uses."""
    source, elsewhere = facts.source, facts.choice.elsewhere
    return Source(
        host=HERE,
        name=facts.choice.name,
        state=KnownState(fingerprint=Fingerprint(revision=source.revision, compact_revision=source.compact_revision)),
        members=tuple(source.members),
        log=RaftLog(facts.last_entry) if facts.adopts_log else None,
        agreeing=(*facts.agreeing, *elsewhere.agreeing),
        disagreeing=(*facts.disagreeing, *elsewhere.disagreeing),
    )
