"""After etcd was restored by other means, `kube restore` and `kube lost` trust its own history, not the abandoned archive."""

import shutil
from pathlib import Path

import pytest

from tests.support.backups import two_copy_story
from tests.support.backups.two_copy_story import Story
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.kubernetes import small_cluster

etcd = small_cluster.etcd
server = small_cluster.server
story = two_copy_story.story


@pytest.mark.extended
@pytest.mark.parametrize("filler", [0, 20], ids=["behind the archive", "beyond the archive"])
@pytest.mark.parametrize("host", ["cp1", "laptop"])
def test_the_version_before_the_deletion_comes_from_the_running_etcd(
    story: Story, etcd: EtcdProcess, tmp_path: Path, filler: int, host: str
) -> None:
    story.set_up()
    etcd.stop()
    shutil.copytree(etcd.data_dir, tmp_path / "older")
    etcd.start()
    story.write("menu", "abandoned")
    story.cluster.remove("configmaps/shop/menu")
    for number in range(5):
        story.write("menu", f"abandoned-{number}")
    story.hosts.wait(minutes=2)
    story.hosts.must("run", "--once")
    etcd.stop()
    shutil.rmtree(etcd.data_dir)
    shutil.copytree(tmp_path / "older", etcd.data_dir)
    etcd.start()
    story.write("menu", "today")
    story.cluster.remove("configmaps/shop/menu")
    for _ in range(filler):
        story.cluster.client.kv.put(b"/filler", b"")

    restore = ("kube", "restore", "configmap/menu", "-n", "shop", *story.keys)
    printed = story.hosts.type("kube", "lost", "-n", "shop", *story.keys, host=host).out
    story.hosts.must(*restore, "--yes", host=host)
    assert story.value("menu") == "today"
    story.cluster.remove("configmaps/shop/menu")
    story.hosts.paste(printed, host=host)
    assert story.value("menu") == "today"
