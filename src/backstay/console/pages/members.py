"""The Members page, which shows the leader, unreachable members and active alarms of a running etcd cluster."""

from backstay.console.member_summary import member_row, members_heading
from backstay.console.request_context import RedirectRequired, Visit
from backstay.console.responses import Answer, Output


def page(visit: Visit) -> Answer:
    """Render the page `/CLUSTER/members`."""
    if not visit.dataset.is_live:
        raise RedirectRequired(visit.link())
    connection = (
        argument for argument in visit.dataset.options.source if argument.startswith("--") and "=" in argument
    )
    words = ("ctl", "endpoint", "status", "--cluster", *connection)
    if form := visit.given("as"):
        return Output(words, form)
    rows = [member_row(member) for member in visit.site.members()]
    return visit.page("members.html", members_heading(rows), current="members", words=words, rows=rows)
