"""A wrong or misplaced setting gets a hint with the line that backstay.toml needs, and that line is valid."""

from pathlib import Path

import pytest

from backstay.config.parser import read

REPOSITORY = '[repositories.near]\nlocation = "/srv/backups"\n'
CLUSTER = '[clusters.eu]\nendpoints = ["https://10.0.0.11:2379"]\ntier = "production"\nrepositories = ["near"]\n'
TIER = '[tiers.own]\nlike = "production"\n'


def answers(text: str) -> str:
    return "\n".join(each.text("backstay.toml") for each in read(text.encode()).mistakes)


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        (TIER + "keep-monthly = 12", "`keep_monthly`"),
        (TIER + 'keep_daily = "7"', "unquoted number, such as 7"),
        (TIER + "keep_daily = 0", "no backups would be kept"),
        (TIER + 'keep = ["30d:1d"]', "use 1d:30d"),
        (TIER + "keep = 30", '"30d" for days'),
        (TIER + "keep = 0", 'such as "30d"'),
        (TIER + 'keep = "forever"', '"10y"'),
        (TIER + 'schedule = "6h"', 'every = "6h"'),
        (TIER + 'schedule = "0 0 2 * * *"', "use `0 2 * * *`"),
        (TIER + 'schedule = "0 0 30 2 *"', "does not occur in any of the specified months"),
        (TIER + 'schedule = "CRON_TZ=Asia/Tokyo 0 2 * * *"', 'timezone = "Asia/Tokyo"'),
        (TIER + 'schedule = "02:00"\nevery = "1d"', "remove one of them"),
        (TIER + 'schedule = "02:00"\nrpo = "24h"', "implies an RPO of 25h"),
        (CLUSTER + 'schedule = "02:00"', "add a [tiers.own] table"),
        (TIER + 'every = "*-*-* 02:00:00"', 'use "1d"'),
        (TIER + 'timezone = "Berlin"', '"Europe/Berlin"'),
        ('[tiers.own]\nkeep = "60d"', 'like = "production"'),
        (CLUSTER + 'keep = "7d"', "add a [tiers.own] table"),
        (CLUSTER + 'location = "/srv"', "move the key into a [repositories."),
        (CLUSTER.replace("near", "s3://bucket/etcd"), "a separate table, such as [repositories.near]"),
        (CLUSTER, "add a [repositories.near] table"),
        (REPOSITORY + CLUSTER.replace('"production"', '"gold"'), 'use the "production" tier'),
        (REPOSITORY + 'secret_access_key = "x"', "AWS_SECRET_ACCESS_KEY"),
        ('[repositories.far]\nlocation = "etcd-backups"', '"s3://etcd-backups" if it is a bucket'),
        ('[repositories]\nnear = "/srv/backups"', "[repositories.near] and set location = ... under it"),
        (CLUSTER.replace("[clusters.eu]", '[clusters]\nname = "eu"'), "use the header [clusters.eu]"),
        (CLUSTER.replace("clusters.eu", "clusters.eu.example.org"), '[clusters."eu.example.org"]'),
        ('alert = { mail = "ops@example.org" }', "use a string or a list"),
        ("repositories:\n  - path: /srv", "this line is YAML"),
        ('{"clusters": {}}', "this line is JSON"),
        ("; settings\n", "this line is INI"),
    ],
)
def test_a_wrong_setting_gets_the_line_to_write(text: str, hint: str) -> None:
    assert hint in answers(text + "\n")


def test_the_lines_of_the_answers_are_right() -> None:
    quoted = CLUSTER.replace("clusters.eu", 'clusters."eu.example.org"').replace('"production"', '"own"')
    found = read(f'{TIER}keep = "7d"\nevery = "1h"\n{REPOSITORY}{quoted}'.encode()).configuration
    assert found is not None
    assert list(found.clusters) == ["eu.example.org"]


@pytest.mark.parametrize("place", ["/srv/$(hostname)", "/srv/$HOST", "s3://${BUCKET}/etcd", "/srv/{hostname}"])
def test_a_variable_is_refused_because_nothing_replaces_it(place: str) -> None:
    assert "contains a variable" in answers(REPOSITORY.replace("/srv/backups", place))


def test_a_place_of_an_earlier_release_keeps_its_name(tmp_path: Path) -> None:
    place = tmp_path / "$(hostname)"
    place.mkdir()
    assert answers(f'state_dir = "{place}"\n' + REPOSITORY.replace("/srv/backups", str(place))) == ""


@pytest.mark.parametrize("key", ["passphrase", "password", "encryption_passphrase", "password_file"])
def test_no_answer_names_the_variable_that_ends_backups(key: str) -> None:
    """With BACKSTAY_PASSPHRASE, `run` only maintains and makes no backups."""
    said = answers(f'{REPOSITORY}{key} = "hunter2"\n')
    assert "`backstay run` does not need a passphrase" in said
    assert "BACKSTAY_PASSPHRASE" not in said
    assert "hunter2" not in said
