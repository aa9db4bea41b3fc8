"""A network of a test's own, with nobody else in it; and kernels that let an ordinary user have no other one inside."""

from pathlib import Path

from backstay.lab.isolation import linux_namespaces


def be_alone(*, others: bool) -> None:
    """Leave every network of this machine for a new one. Not `others`: a lab that is started here gets no room of its own."""
    refused = linux_namespaces.enclose()
    assert not refused, f"this test needs a kernel that lets ordinary users have a network of their own: {refused}"
    if not others:
        Path("/proc/sys/user/max_user_namespaces").write_text("0")
