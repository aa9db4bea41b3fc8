"""The units in the packages do what those of `deploy systemd` do, for any cluster."""

from tools.release.units import template_units


def test_the_units_take_the_cluster_from_their_name() -> None:
    units = template_units()
    assert set(units) == {"backstay@.service", "backstay@.timer", "backstay-failed@.service"}
    service = units["backstay@.service"]
    words = service.partition("ExecStart=")[2].partition("\n#")[0].replace("\\\n", "").split()
    assert words[:5] == ["/usr/bin/backstay", "run", "--once", "--cluster", "%i"]
    assert "/etc/backstay/backstay.toml" in words
    assert "--state-dir" not in words, "it would replace `state_dir` of the configuration, which has the signing key"
    assert "backstay-%i.env" in service and "NoNewPrivileges=true" in service
    assert "ProtectHome" not in service, "backups and `state_dir` may be below /home"
    assert "OnFailure=backstay-failed@%i.service" in service
    assert "OnCalendar=*-*-* *:0/2:00 UTC" in units["backstay@.timer"], "the manual promises at most 720 files a day"
    for text in units.values():
        assert "--cluster cluster" not in " ".join(text.replace("\\\n", "").split())
        assert "backstay-cluster" not in text and "of cluster" not in text
