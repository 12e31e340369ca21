"""Encryption at rest through the RDS API and the console. It affects the directory, so these tests have their own."""

import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
from console import Console, chromium
from installation import Installation, refused, until
from playwright.sync_api import expect
from test_clusters import ENGINE, cluster, create_cluster, create_instance, delete_cluster

pytestmark = pytest.mark.long


@pytest.fixture
def keys():
    with tempfile.TemporaryDirectory(prefix="borealis-test-keys-") as folder:
        Path(folder).chmod(0o755)
        yield Path(folder)


@pytest.fixture
def own(keys):
    with Installation.running("--readers", "0") as installation:
        yield installation


def set_default_key(borealis, path):
    key = borealis.json("encryption", "generate-key", path)["master_key"]
    borealis.run("encryption", "default-key", "--key", key)
    return key


def key_of(description):
    assert description["StorageEncrypted"] == ("KmsKeyId" in description)
    return description.get("KmsKeyId")


def test_a_snapshot_copy_under_another_key_outlives_its_cluster_and_that_key(own, keys):
    rds = own.client("rds")
    first = set_default_key(own, keys / "first")
    unconfigured = own.json("encryption", "generate-key", keys / "unconfigured")["master_key"]
    with refused("KMSKeyNotAccessibleFault"):
        create_cluster(rds, "shop", StorageEncrypted=True, KmsKeyId=unconfigured)

    assert key_of(create_cluster(rds, "shop", StorageEncrypted=True)) == first
    assert key_of(create_instance(rds, "shop", "shop-1")) == first
    own.wait("db_instance_available", DBInstanceIdentifier="shop-1")
    assert own.json("encryption", "--cluster", "shop")["master_key"] == first
    assert key_of(cluster(rds, "main")) is None
    own.psql("shop", "CREATE TABLE orders AS SELECT 7 AS number")
    snapshot = rds.create_db_cluster_snapshot(DBClusterIdentifier="shop", DBClusterSnapshotIdentifier="release")
    assert key_of(snapshot["DBClusterSnapshot"]) == first
    own.wait("db_cluster_snapshot_available", DBClusterSnapshotIdentifier="release")

    second = set_default_key(own, keys / "second")
    rds.restore_db_cluster_to_point_in_time(
        DBClusterIdentifier="clone",
        SourceDBClusterIdentifier="shop",
        RestoreType="copy-on-write",
        UseLatestRestorableTime=True,
        KmsKeyId=second,
    )
    own.wait("db_cluster_available", DBClusterIdentifier="clone")
    delete_cluster(own, rds, "shop")
    copy = rds.copy_db_cluster_snapshot(
        SourceDBClusterSnapshotIdentifier="release", TargetDBClusterSnapshotIdentifier="copy", KmsKeyId=second
    )
    assert key_of(copy["DBClusterSnapshot"]) == second
    own.wait("db_cluster_snapshot_available", DBClusterSnapshotIdentifier="copy")

    (keys / "first").unlink()
    rds.restore_db_cluster_from_snapshot(DBClusterIdentifier="restored", SnapshotIdentifier="copy", Engine=ENGINE)
    for name in ["clone", "restored"]:
        create_instance(rds, name, f"{name}-1")
        own.wait("db_instance_available", DBInstanceIdentifier=f"{name}-1")
        assert key_of(cluster(rds, name)) == second
        assert own.psql(name, "SELECT number FROM orders") == "7"


def test_the_console_encrypts_a_cluster_and_rotates_its_key_and_password(own, keys):
    with chromium() as browser:
        console = Console(browser, own)
        console.sign_in()
        console.visit("clusters/main/security")
        card = console.card("Encryption at rest")
        expect(card).to_contain_text("Set a master key first")
        key = set_default_key(own, keys / "default")
        console.act("Turn encryption on", shows=key)
        until("the cluster is encrypted", lambda: own.json("encryption")["state"] == "encrypted")
        expect(card.locator(".badge")).to_have_text("Encrypted")
        assert key_of(cluster(own.client("rds"), "main")) == key

        data_key, url = own.json("encryption")["data_key"], own.run("connection-string")
        console.act("Rotate data key")
        assert own.json("encryption")["data_key"] != data_key
        console.act("Change schedule", {"Days": "30", "Grace": "5"})
        schedule = own.json("password", "schedule")
        assert (schedule["every_seconds"], schedule["grace_seconds"]) == (30 * 86_400, 300)
        console.act("Rotate password")
        assert own.run("connection-string") != url
        assert console.errors == []


def test_a_generated_key_is_reported_until_it_is_exported_and_then_opens_the_backup_elsewhere(own, keys):
    def warnings():
        doctor = subprocess.run(own.command("doctor"), capture_output=True, text=True).stdout
        is_raised = own.json("alarm", "describe", "master-key-not-exported")["state"] == "alarm"
        return ["export-key" in own.run("status"), "export-key" in doctor, is_raised]

    rds, store = own.client("rds"), keys / "store"
    store.mkdir()
    shutil.chown(store, own.directory.stat().st_uid)
    own.run("backup", "store", "set", f"file://{store}")
    assert key_of(create_cluster(rds, "shop", StorageEncrypted=True)).startswith("generated:")
    create_instance(rds, "shop", "shop-1")
    own.wait("db_instance_available", DBInstanceIdentifier="shop-1")
    own.psql("shop", "CREATE TABLE orders AS SELECT 7 AS number")
    own.run("backup", "now", "--cluster", "shop")
    until("all three warn", lambda: all(warnings()))
    exported = own.json("encryption", "export-key", keys / "exported")["master_key"]
    until("none warns", lambda: not any(warnings()))

    url = own.json("backup", "--cluster", "shop")["url"]
    own.run("down")
    with Installation.running("--restore", url, "--backup-key", exported) as restored:
        assert restored.psql("main", "TABLE orders") == "7"
    moved = own.directory.rename(own.directory.with_suffix(".moved"))
    own.directory = moved
    own.run("up")
    assert own.psql("shop", "TABLE orders") == "7"
