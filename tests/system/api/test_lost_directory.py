"""A cluster is restored from its store and its master key alone."""

import shutil
import tempfile
from pathlib import Path

from installation import Installation, refused

ATTRIBUTES = {"MasterUsername": "app", "DatabaseName": "orders", "DeletionProtection": True}
TAGS = [{"Key": "team", "Value": "sales"}]
OPTIONS = {"retention": "2h", "max-client-connections": "77", "failure-timeout": "9s", "allow": "192.0.2.0/24"}


def create_shop(borealis):
    """Returns the ARN of the master user's secret."""
    rds = borealis.client("rds")
    major = rds.describe_db_clusters()["DBClusters"][0]["EngineVersion"].split(".")[0]
    rds.create_db_cluster_parameter_group(
        DBClusterParameterGroupName="tuned", DBParameterGroupFamily=f"aurora-postgresql{major}", Description="a"
    )
    parameter = {"ParameterName": "work_mem", "ParameterValue": "7168", "ApplyMethod": "immediate"}
    rds.modify_db_cluster_parameter_group(DBClusterParameterGroupName="tuned", Parameters=[parameter])
    shop = {"DBClusterIdentifier": "shop", "Engine": "aurora-postgresql"}
    rds.create_db_cluster(
        **shop,
        **ATTRIBUTES,
        EngineVersion=major,
        ManageMasterUserPassword=True,
        EnableHttpEndpoint=True,
        StorageEncrypted=True,
        DBClusterParameterGroupName="tuned",
        Tags=TAGS,
    )
    for name in ["shop-1", "shop-2"]:
        rds.create_db_instance(**shop, DBInstanceIdentifier=name, DBInstanceClass="db.t4g.medium", PromotionTier=4)
        borealis.wait("db_instance_available", DBInstanceIdentifier=name)
    rds.create_db_cluster_snapshot(DBClusterIdentifier="shop", DBClusterSnapshotIdentifier="release", Tags=TAGS)
    borealis.wait("db_cluster_snapshot_available", DBClusterSnapshotIdentifier="release")
    for key, value in OPTIONS.items():
        borealis.run("config", "set", key, value, "--cluster", "shop")
    borealis.run("endpoint", "add", "reports", "reader-1", "--cluster", "shop")
    borealis.run("backup", "now", "--cluster", "shop")
    return describe(borealis, "shop")["MasterUserSecret"]["SecretArn"]


def describe(borealis, name):
    return borealis.client("rds").describe_db_clusters(DBClusterIdentifier=name)["DBClusters"][0]


def options(borealis, name):
    return {key: borealis.json("config", "get", key, "--cluster", name)["value"] for key in OPTIONS}


def test_the_store_and_the_key_are_enough_to_restore_a_cluster_and_its_description():
    with tempfile.TemporaryDirectory(prefix="borealis-test-store-") as folder:
        store = Path(folder, "store")
        store.mkdir()
        with Installation.running("--readers", "0") as lost:
            for path in [folder, store]:
                shutil.chown(path, lost.directory.stat().st_uid)
            lost.run("backup", "store", "set", f"file://{store}")
            key = lost.json("encryption", "generate-key", Path(folder, "key"))["master_key"]
            lost.run("encryption", "default-key", "--key", key)
            secret, original = create_shop(lost), options(lost, "shop")

        (repository,) = [one for one in lost.json("backup", "list", f"file://{store}") if "/shop-" in one["url"]]
        assert repository["spans"]
        with Installation.running("--restore", repository["url"]) as restored:
            rds, cluster = restored.client("rds"), describe(restored, "main")
            expected = ATTRIBUTES | {"TagList": TAGS, "DBClusterParameterGroup": "tuned"}
            assert {name: cluster[name] for name in expected} == expected
            members = {one["DBInstanceIdentifier"]: one["IsClusterWriter"] for one in cluster["DBClusterMembers"]}
            assert members == {"shop-1": True, "shop-2": False}
            instances = rds.describe_db_instances()["DBInstances"]
            assert {(one["DBInstanceClass"], one["PromotionTier"]) for one in instances} == {("db.t4g.medium", 4)}
            (stored,) = rds.describe_db_cluster_parameters(DBClusterParameterGroupName="tuned", Source="user")[
                "Parameters"
            ]
            assert (stored["ParameterValue"], restored.psql("main", "SHOW work_mem")) == ("7168", "7MB")
            assert len(cluster["CustomEndpoints"]) == 1 and not cluster["IAMDatabaseAuthenticationEnabled"]
            # A backup does not decide who can reach the new host.
            assert options(restored, "main") == original | {"allow": []}

            rows = restored.client("rds-data").execute_statement(
                resourceArn=cluster["DBClusterArn"], secretArn=secret, sql="SELECT current_user::text"
            )
            assert rows["records"] == [[{"stringValue": "app"}]]
            (snapshot,) = rds.describe_db_cluster_snapshots(SnapshotType="manual")["DBClusterSnapshots"]
            assert (snapshot["DBClusterSnapshotIdentifier"], snapshot["TagList"]) == ("release", TAGS)
            rds.restore_db_cluster_from_snapshot(
                DBClusterIdentifier="past", SnapshotIdentifier="release", Engine="aurora-postgresql"
            )
            restored.wait("db_cluster_available", DBClusterIdentifier="past")

            # An additional cluster takes nothing from the first, and only the master user unless it is asked to.
            restored.run("restore", "twin", "--from", repository["url"], "--with-configuration")
            restored.run("restore", "drill", "--from", repository["url"])
            twin, drill = describe(restored, "twin"), describe(restored, "drill")
            assert {name: twin[name] for name in expected} == expected and "MasterUserSecret" not in twin
            assert len(twin["DBClusterMembers"]) == 2 and options(restored, "twin") == options(restored, "main")
            assert (drill["MasterUsername"], drill["DeletionProtection"], drill["TagList"]) == ("app", False, [])
            assert describe(restored, "main")["DBClusterMembers"] == cluster["DBClusterMembers"]


def test_a_generated_key_is_exported_before_a_backup_leaves_the_host():
    with tempfile.TemporaryDirectory(prefix="borealis-test-store-") as folder:
        store, key = Path(folder, "store"), Path(folder, "key")
        store.mkdir()
        shop = {"DBClusterIdentifier": "shop", "Engine": "aurora-postgresql", "StorageEncrypted": True}
        shop |= {"MasterUsername": "app", "MasterUserPassword": "master-password"}
        with Installation.running("--readers", "0") as lost:
            for path in [folder, store]:
                shutil.chown(path, lost.directory.stat().st_uid)
            lost.run("backup", "store", "set", f"file://{store}")
            rds = lost.client("rds")
            with refused("KMSKeyNotAccessibleFault", "borealis encryption export-key"):
                rds.create_db_cluster(**shop)
            lost.run("encryption", "export-key", key)
            rds.create_db_cluster(**shop)
            rds.create_db_instance(
                DBClusterIdentifier="shop",
                Engine="aurora-postgresql",
                DBInstanceIdentifier="shop-1",
                DBInstanceClass="db.t4g.medium",
            )
            lost.wait("db_instance_available", DBInstanceIdentifier="shop-1")
            lost.psql("shop", "CREATE TABLE orders AS SELECT 7")
            lost.run("backup", "now", "--cluster", "shop")

        (url,) = [one["url"] for one in lost.json("backup", "list", f"file://{store}") if "/shop-" in one["url"]]
        with Installation.running("--restore", url, "--backup-key", f"file:{key}", "--readers", "0") as restored:
            assert restored.psql("main", "TABLE orders") == "7"
