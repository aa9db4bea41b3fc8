# Compact up to the latest revision to remove all older revisions.
R=$(ctl endpoint status -w json | grep -o '"revision":[0-9]*' | head -1 | cut -d: -f2)
ctl compact $R
# Reclaim the free pages. A member does not respond during defragmentation, so defragment one member at a time.
ctl defrag
# Disarm the alarm last; otherwise, the next write raises it again.
ctl alarm disarm
