"""Backups, snapshots, restores, backtracks and exports through the RDS API."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from installation import TOOLS_PATH, Installation, checked, free_port, refused, until

ENGINE = "aurora-postgresql"
PASSWORD = "the-master-password"


class Clusters:
    """The calls that the tests repeat. Each waits for its effect."""

    def __init__(self, borealis):
        self.borealis = borealis
        self.rds = borealis.client("rds")

    def describe(self, name):
        return self.rds.describe_db_clusters(DBClusterIdentifier=name)["DBClusters"][0]

    def create(self, name, engine=ENGINE, user="app", **more):
        self.rds.create_db_cluster(
            DBClusterIdentifier=name, Engine=engine, MasterUsername=user, MasterUserPassword=PASSWORD, **more
        )
        return self.start(name)

    def start(self, name):
        self.rds.create_db_instance(
            DBInstanceIdentifier=f"{name}-1",
            DBClusterIdentifier=name,
            Engine=self.describe(name)["Engine"],
            DBInstanceClass="db.t4g.medium",
        )
        self.borealis.wait("db_instance_available", DBInstanceIdentifier=f"{name}-1")
        return self.describe(name)

    def sql(self, name, statement):
        """Runs SQL as the master user."""
        cluster = self.describe(name)
        host, port, user = cluster["Endpoint"], str(cluster["Port"]), cluster["MasterUsername"]
        if cluster["Engine"] == ENGINE:
            command = ["psql", "-XAtq", "-h", host, "-p", port, "-U", user, "-c", statement, "shop"]
        else:
            command = ["mariadb", "--no-defaults", "-BN", "-h", host, "-P", port, "-u", user, "-e", statement, "shop"]
        return checked(command, env=os.environ | {"PGPASSWORD": PASSWORD, "MYSQL_PWD": PASSWORD}).strip()

    def delete(self, name, **more):
        more["SkipFinalSnapshot"] = "FinalDBSnapshotIdentifier" not in more
        self.rds.delete_db_cluster(DBClusterIdentifier=name, DeleteDBInstances=True, **more)
        self.borealis.wait("db_cluster_deleted", DBClusterIdentifier=name)

    def read_once(self, restored, statement="SELECT n FROM t"):
        """Queries the cluster that a restore has returned, and deletes it."""
        name = restored["DBCluster"]["DBClusterIdentifier"]
        self.start(name)
        result = self.sql(name, statement)
        self.delete(name)
        return result

    def restore(self, snapshot, engine=ENGINE):
        return self.rds.restore_db_cluster_from_snapshot(
            DBClusterIdentifier="restored", SnapshotIdentifier=snapshot, Engine=engine
        )

    def restore_time(self, **parameters):
        return self.rds.restore_db_cluster_to_point_in_time(DBClusterIdentifier="restored", **parameters)

    def snapshot(self, cluster, name, **more):
        self.rds.create_db_cluster_snapshot(DBClusterIdentifier=cluster, DBClusterSnapshotIdentifier=name, **more)
        return self.available(name)

    def available(self, name):
        self.borealis.wait("db_cluster_snapshot_available", DBClusterSnapshotIdentifier=name)
        return self.rds.describe_db_cluster_snapshots(DBClusterSnapshotIdentifier=name)["DBClusterSnapshots"][0]

    def snapshots(self, **parameters):
        found = self.rds.describe_db_cluster_snapshots(**parameters)["DBClusterSnapshots"]
        return [snapshot["DBClusterSnapshotIdentifier"] for snapshot in found]

    def copy(self, source, target):
        self.rds.copy_db_cluster_snapshot(
            SourceDBClusterSnapshotIdentifier=source, TargetDBClusterSnapshotIdentifier=target, CopyTags=True
        )

    def delete_snapshots(self, *names):
        for name in names:
            self.rds.delete_db_cluster_snapshot(DBClusterSnapshotIdentifier=name)

    def export(self, name, snapshot, **more):
        parameters = {"S3BucketName": "lake", "IamRoleArn": "", "KmsKeyId": ""} | more
        self.rds.start_export_task(ExportTaskIdentifier=name, SourceArn=snapshot["DBClusterSnapshotArn"], **parameters)

    def exported(self, name):
        def ended():
            [task] = self.rds.describe_export_tasks(ExportTaskIdentifier=name)["ExportTasks"]
            return "TaskEndTime" in task and task

        return until("the export has ended", ended)

    def temporary(self):
        return [one for one in self.borealis.json("cluster", "list") if one["name"].startswith("export-")]

    def wait_until_freed(self, prefix):
        until("the repositories are deleted", lambda: not list(self.borealis.directory.glob(f"backups/{prefix}-*")))


@pytest.fixture
def clusters(borealis):
    return Clusters(borealis)


def test_a_snapshot_is_restored_even_if_it_is_deleted_at_once(borealis, clusters, postgresql):
    assert borealis.json("backup", "--cluster", "pg")["keep_seconds"] == 86_400 * postgresql["BackupRetentionPeriod"]
    borealis.psql("pg", "CREATE TABLE in_snapshot AS SELECT 1 AS n")
    tags = [{"Key": "note", "Value": "<b>&"}]
    assert clusters.snapshot("pg", "Nightly", Tags=tags)["TagList"] == tags
    assert "nightly" in borealis.run("snapshot", "list", "--cluster", "pg")
    borealis.psql("pg", "DROP TABLE in_snapshot")
    with refused("DBClusterSnapshotAlreadyExistsFault"):
        clusters.snapshot("pg", "nightly")
    with refused("InvalidParameterCombination", "only with the engine"):
        clusters.restore("nightly", "aurora-mysql")

    clusters.restore("nightly")
    clusters.delete_snapshots("nightly")
    assert clusters.snapshots(DBClusterIdentifier="pg") == []
    assert clusters.start("restored")["MasterUsername"] == "app"
    assert borealis.psql("restored", "SELECT n FROM in_snapshot") == "1"
    clusters.delete("restored")
    until("the snapshot is removed", lambda: borealis.json("snapshot", "list", "--cluster", "pg") == [])


def test_the_command_line_and_the_api_share_snapshots(borealis, rds, clusters, postgresql):
    borealis.run("snapshot", "create", "both", "--cluster", "pg")
    clusters.snapshot("pg", "both")
    own = [{"Name": "db-cluster-id", "Values": [postgresql["DBClusterArn"]]}]
    assert clusters.snapshots(Filters=own) == ["both", "pg:both"]
    assert clusters.snapshots(SnapshotType="automated") == []
    attributes = rds.describe_db_cluster_snapshot_attributes(DBClusterSnapshotIdentifier="pg:both")
    assert attributes["DBClusterSnapshotAttributesResult"]["DBClusterSnapshotAttributes"][0]["AttributeValues"] == []
    with refused("InvalidParameterCombination", "ValuesToAdd"):
        rds.modify_db_cluster_snapshot_attribute(
            DBClusterSnapshotIdentifier="both", AttributeName="restore", ValuesToAdd=["all"]
        )
    for snapshot in borealis.json("snapshot", "list", "--cluster", "pg"):
        borealis.run("snapshot", "remove", snapshot["name"], "--cluster", "pg", "--yes")
    assert clusters.snapshots(Filters=own) == []


def test_invalid_requests_change_nothing(borealis, rds, clusters, postgresql):
    for change in [{"BackupRetentionPeriod": 36}, {"BacktrackWindow": -1}, {"PreferredBackupWindow": "07:00-07:10"}]:
        with refused("InvalidParameterValue"):
            rds.modify_db_cluster(DBClusterIdentifier="pg", **change)
    last_week = datetime.now(UTC) - timedelta(days=7)
    borealis.run("backup", "now", "--cluster", "pg")
    for kind in ["full-copy", "copy-on-write"]:
        with refused("InvalidRestoreFault"):
            clusters.restore_time(SourceDBClusterIdentifier="pg", RestoreToTime=last_week, RestoreType=kind)
    with refused("InvalidParameterCombination", "UseLatestRestorableTime"):
        clusters.restore_time(SourceDBClusterIdentifier="pg")
    with refused("DBClusterSnapshotNotFoundFault"):
        clusters.restore("absent")
    with refused("DBClusterNotFoundFault"):
        clusters.describe("restored")
    with refused("InvalidParameterValue", "earlier than"):
        rds.backtrack_db_cluster(DBClusterIdentifier="pg", BacktrackTo=last_week)
    with refused("InvalidParameterCombination", "FinalDBSnapshotIdentifier is required"):
        rds.delete_db_cluster(DBClusterIdentifier="pg", DeleteDBInstances=True)
    with refused("InvalidDBClusterAutomatedBackupStateFault"):
        rds.delete_db_cluster_automated_backup(DbClusterResourceId=postgresql["DbClusterResourceId"])
    with pytest.raises(AssertionError, match="pg is backed up to"):
        borealis.run("backup", "prune", borealis.json("backup", "--cluster", "pg")["url"], "--history", "--yes")
    with pytest.raises(AssertionError, match="lost together"):
        borealis.run("backup", "store", "set", f"file://{borealis.directory}/log")
    assert clusters.describe("pg")["EarliestRestorableTime"] <= clusters.describe("pg")["LatestRestorableTime"]


@pytest.mark.long
@pytest.mark.parametrize("engine, user", [(ENGINE, "postgres"), ("aurora-mysql", "admin")])
def test_backups_outlive_their_cluster_and_the_api_process(borealis, rds, clusters, engine, user):
    tags = [{"Key": "team", "Value": "shop"}]
    cluster = clusters.create("gone", engine, user, DatabaseName="shop", Tags=tags, CopyTagsToSnapshot=True)
    resource_id = cluster["DbClusterResourceId"]
    clusters.sql("gone", "CREATE TABLE t AS SELECT 1 AS n")
    borealis.run("snapshot", "create", "v1.0", "--cluster", "gone")
    time = datetime.now(UTC)
    clusters.sql("gone", "UPDATE t SET n = 2")
    rds.delete_db_cluster(
        DBClusterIdentifier="gone",
        DeleteDBInstances=True,
        FinalDBSnapshotIdentifier="final",
        DeleteAutomatedBackups=False,
    )
    clusters.borealis.kill_api()
    borealis.wait("db_cluster_deleted", DBClusterIdentifier="gone")
    assert clusters.snapshots(DbClusterResourceId=resource_id) == ["final", "gone:v1.0"]

    [backup] = rds.describe_db_cluster_automated_backups(DbClusterResourceId=resource_id)["DBClusterAutomatedBackups"]
    assert backup["Status"] == "retained" and time < backup["RestoreWindow"]["LatestTime"]
    restored = clusters.restore_time(SourceDbClusterResourceId=resource_id, RestoreToTime=time)
    clusters.borealis.kill_api()
    assert clusters.read_once(restored) == "1"

    rds.delete_db_cluster_automated_backup(DbClusterResourceId=resource_id)
    clusters.delete_snapshots("gone:v1.0")
    [repository] = borealis.directory.glob("backups/gone-*")
    until("one manifest is left", lambda: len(list(repository.glob("lists/*"))) == 1)
    with refused("DBClusterAutomatedBackupNotFoundFault"):
        clusters.restore_time(SourceDbClusterResourceId=resource_id, UseLatestRestorableTime=True)

    clusters.copy("final", "duplicate")
    clusters.delete_snapshots("final")
    assert clusters.available("duplicate")["TagList"] == tags
    clusters.wait_until_freed("gone")
    assert clusters.read_once(clusters.restore("duplicate", engine)) == "2"
    clusters.delete_snapshots("duplicate")
    clusters.wait_until_freed("duplicate")
    clusters.wait_until_freed("restored")


@pytest.mark.long
def test_a_cluster_is_restored_cloned_and_backtracked(borealis, rds, clusters):
    cluster = clusters.create("past", DatabaseName="shop", BacktrackWindow=7200, BackupRetentionPeriod=9)
    assert cluster["BacktrackWindow"] == borealis.json("retention", "--cluster", "past")["retention_seconds"] == 7200
    assert borealis.json("backup", "--cluster", "past")["keep_seconds"] == 9 * 86_400
    clusters.sql("past", "CREATE TABLE t AS SELECT 1 AS n")
    time = datetime.now(UTC)
    for kind, expected in [("full-copy", "1"), ("copy-on-write", "2")]:
        restored = clusters.restore_time(
            SourceDBClusterIdentifier="past", RestoreType=kind, UseLatestRestorableTime=True
        )
        clusters.sql("past", "UPDATE t SET n = n + 1")
        assert clusters.read_once(restored) == expected

    def backtrack(**parameters):
        identifier = rds.backtrack_db_cluster(DBClusterIdentifier="past", **parameters)["BacktrackIdentifier"]
        borealis.wait("db_cluster_available", DBClusterIdentifier="past")
        found = rds.describe_db_cluster_backtracks(DBClusterIdentifier="past", BacktrackIdentifier=identifier)
        assert [one["Status"] for one in found["DBClusterBacktracks"]] == ["completed"]

    backtrack(BacktrackTo=time)
    assert clusters.sql("past", "SELECT n FROM t") == "1"
    backtrack(BacktrackTo=time - timedelta(days=1), UseEarliestTimeOnPointInTimeUnavailable=True)
    assert clusters.sql("past", "SELECT to_regclass('t') IS NULL") == "t"

    rds.modify_db_cluster(
        DBClusterIdentifier="past", ManageMasterUserPassword=True, EnableHttpEndpoint=True, ApplyImmediately=True
    )
    borealis.wait("db_cluster_available", DBClusterIdentifier="past")
    backtrack(BacktrackTo=time)
    secret = clusters.describe("past")["MasterUserSecret"]["SecretArn"]
    found = borealis.client("rds-data").execute_statement(
        resourceArn=cluster["DBClusterArn"], secretArn=secret, database="shop", sql="SELECT n FROM t"
    )
    assert found["records"] == [[{"longValue": 1}]]

    rds.modify_db_cluster(DBClusterIdentifier="past", BacktrackWindow=0)
    borealis.wait("db_cluster_available", DBClusterIdentifier="past")
    assert borealis.json("retention", "--cluster", "past")["retention_seconds"] == 3600
    clusters.delete("past")
    clusters.wait_until_freed("past")


@pytest.mark.long
def test_an_export_survives_a_crash_and_can_be_canceled(borealis, rds, clusters):
    borealis.run("cluster", "create", "plain", "--readers", "0")
    borealis.psql("plain", "CREATE TABLE wanted AS SELECT 1 AS n; CREATE TABLE other AS SELECT 2 AS n")
    assert clusters.describe("plain")["BackupRetentionPeriod"] == 0
    clusters.delete("plain", FinalDBSnapshotIdentifier="tables")
    snapshot = clusters.available("tables")
    with refused("InvalidS3BucketFault"):
        clusters.export("first", snapshot, S3Prefix="../..")
    with refused("KMSKeyNotAccessibleFault"):
        clusters.export("first", snapshot, KmsKeyId="alias/lake")

    clusters.export("first", snapshot, S3Prefix="shop", ExportOnly=["postgres.public.wanted"])
    until("the snapshot is being restored", clusters.temporary)
    clusters.borealis.kill_api()
    assert clusters.exported("first")["Status"] == "COMPLETE"
    [file] = borealis.directory.glob("backups/exports/lake/shop/first/postgres/*.parquet")
    assert file.name == "public-wanted-00001.parquet" and file.read_bytes().startswith(b"PAR1")
    with refused("InvalidExportTaskStateFault"):
        rds.cancel_export_task(ExportTaskIdentifier="first")

    clusters.export("second", snapshot)
    assert rds.cancel_export_task(ExportTaskIdentifier="second")["Status"] == "CANCELING"
    assert clusters.exported("second")["Status"] == "CANCELED"
    assert clusters.temporary() == []
    clusters.delete_snapshots("tables")
    clusters.wait_until_freed("plain")


@contextlib.contextmanager
def started(directory):
    """Runs a directory that was moved or copied."""
    borealis = Installation(directory)
    try:
        borealis.run("up")
        borealis.read_environment()
        yield borealis, Clusters(borealis)
    finally:
        borealis.run("down")
        borealis.check_logs()


@pytest.mark.long
def test_local_backups_follow_their_directory_and_a_copy_spares_those_of_its_original():
    with tempfile.TemporaryDirectory() as parent, Installation.running("--readers", "0") as original:
        shutil.chown(parent, original.directory.owner())
        outside, copy, moved = (Path(parent, name) for name in ["outside", "copy", "moved"])
        original.psql("main", "CREATE TABLE t AS SELECT 1 AS n")
        original.run("clone", "far")
        original.run("backup", "to", f"file://{outside}", "--cluster", "far")
        Clusters(original).snapshot("main", "local")
        Clusters(original).snapshot("far", "external")
        original.run("down")
        checked(["cp", "-a", original.directory, copy])

        def originals_objects():
            return {*outside.glob("**/*"), *original.directory.glob("backups/**/*")}

        before = originals_objects()
        with started(copy) as (borealis, clusters):
            assert borealis.json("backup", "now")["url"].startswith(f"file://{copy}/backups/")
            assert clusters.describe("far")["BackupRetentionPeriod"] == 0
            clusters.delete_snapshots("external")
            clusters.delete("far", DeleteAutomatedBackups=True)
            until("the snapshot is spared", lambda: "backup.kept" in (copy / "log/api.log").read_text())
        with started(copy.rename(moved)) as (borealis, clusters):
            assert borealis.json("backup", "now")["url"].startswith(f"file://{moved}/backups/")
            clusters.restore("local")
            clusters.start("restored")
            assert borealis.psql("restored", "SELECT n FROM t") == "1"
            clusters.delete("main")
            clusters.delete_snapshots("local")
            clusters.wait_until_freed("main")
        assert originals_objects() == before


@contextlib.contextmanager
def s3_server(folder):
    """Yields the options that reach a server with the buckets `backups`, `own` and `lake`."""
    for bucket in ["backups", "own", "lake"]:
        (folder / bucket).mkdir()
    (folder / "key").write_text("aws_access_key_id = tests\naws_secret_access_key = the-secret-key\n")
    port = free_port()
    environment = {"PATH": TOOLS_PATH, "HOME": folder, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    environment |= {"MINIO_ROOT_USER": "tests", "MINIO_ROOT_PASSWORD": "the-secret-key"}
    command = f"s3s-fs --host 127.0.0.1 --port {port} --access-key tests --secret-key the-secret-key"
    if shutil.which("minio", path=TOOLS_PATH):
        command = f"minio server --quiet --address 127.0.0.1:{port}"
    with subprocess.Popen([*command.split(), folder], env=environment) as server:
        try:
            yield ["--endpoint", f"http://127.0.0.1:{port}", "--credentials", folder / "key", "--proxy", "none"]
        finally:
            server.kill()


@pytest.mark.long
def test_buckets_stay_reachable_after_their_clusters_are_deleted(tmp_path):
    with s3_server(tmp_path) as access, Installation.running("--readers", "0") as borealis:
        clusters = Clusters(borealis)
        borealis.psql("main", "CREATE TABLE t AS SELECT 1 AS n")
        borealis.run("backup", "to", "s3://own/main", *access)
        clusters.delete("main", FinalDBSnapshotIdentifier="final")
        stores = borealis.json("backup", "store", "set", "s3://backups/all", *access)
        assert stores["remembered"] == ["s3://own/main", "s3://backups/all"]

        clusters.copy("final", "duplicate")
        clusters.export("tables", clusters.available("duplicate"))
        assert clusters.exported("tables")["Status"] == "COMPLETE"
        assert (tmp_path / "lake/tables/postgres/public-t-00001.parquet").exists()
        clusters.restore("final")
        clusters.start("restored")
        assert borealis.psql("restored", "SELECT n FROM t") == "1"
        before = borealis.json("backup", "--cluster", "restored")
        assert before["url"].startswith("s3://backups/all/restored-")
        borealis.run("backup", "store", "set", "s3://backups/all", *access, "--checksums", "off")
        assert borealis.json("backup", "now", "--cluster", "restored")["pid"] != before["pid"]

        clusters.delete_snapshots("final", "duplicate")
        clusters.delete("restored")
        until("the default store is empty", lambda: not any(files for _, _, files in os.walk(tmp_path / "backups")))
        assert borealis.json("backup", "verify", "--from", "s3://own/main", "--credential-source", "stored")["spans"]
        assert borealis.json("backup", "store", "forget", "s3://backups/all", "--yes")["is_local"]
        assert not any(b"the-secret-key" in log.read_bytes() for log in borealis.directory.glob("log/*"))
