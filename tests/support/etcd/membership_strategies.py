"""Hypothesis strategies for etcd members and Raft configuration states."""

from hypothesis import strategies as st

from backstay.formats.membership import ConfState, Member
from backstay.text.values import MemberId

TEXT = st.text(st.characters(exclude_categories=["Cs"]), max_size=20)
IDS = st.integers(0, (1 << 64) - 1).map(MemberId)
ID_LISTS = st.lists(IDS, max_size=4).map(tuple)
MEMBERS = st.builds(
    Member, IDS, st.lists(TEXT, max_size=3).map(tuple), TEXT, st.lists(TEXT, max_size=3).map(tuple), st.booleans()
)
CONF_STATES = st.builds(ConfState, ID_LISTS, ID_LISTS, ID_LISTS, ID_LISTS, st.booleans())
