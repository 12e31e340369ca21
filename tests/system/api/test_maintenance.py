"""Maintenance windows apply deferred modifications and installed minor updates."""

import os
import shutil
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from installation import Installation, refused, until


def window(in_hours):
    start = datetime.now(UTC) + timedelta(hours=in_hours)
    return f"{start:%a:%H:%M}-{start + timedelta(hours=2):%a:%H:%M}".lower()


@pytest.fixture
def server(monkeypatch):
    """A private copy of PostgreSQL's server program, which finds the installed files through links."""
    installed = Path("/usr/lib/postgresql/15")
    with tempfile.TemporaryDirectory(prefix="borealis-test-server-") as root:
        os.chmod(root, 0o755)
        copy = Path(root, "lib/postgresql/15")
        shutil.copytree(installed / "bin", copy / "bin")
        (copy / "lib").symlink_to(installed / "lib")
        Path(root, "share").symlink_to("/usr/share")
        monkeypatch.setenv("BOREALIS_POSTGRESQL_BIN", str(copy / "bin"))
        yield copy / "bin/postgres"


def reinstall(server):
    """Replaces the file, as a package manager does."""
    os.replace(shutil.copy(server, server.with_suffix(".new")), server)


def test_a_change_of_class_waits_and_can_be_cancelled(rds, postgresql):
    def modify(**members):
        return rds.modify_db_instance(DBInstanceIdentifier="pg-1", **members)["DBInstance"]

    with refused("InvalidParameterValue", "30 minutes"):
        modify(PreferredMaintenanceWindow="sun:03:00-sun:03:10")
    with refused("InvalidParameterCombination", "db.serverless"):
        modify(DBInstanceClass="db.serverless")
    with refused("InvalidParameterCombination", "99.1"):
        rds.modify_db_cluster(DBClusterIdentifier="pg", EngineVersion="99.1", AllowMajorVersionUpgrade=True)
    waiting = modify(DBInstanceClass="db.r6g.large", PreferredMaintenanceWindow=window(in_hours=24))
    assert waiting["DBInstanceClass"] == "db.t4g.medium"
    assert waiting["PendingModifiedValues"] == {"DBInstanceClass": "db.r6g.large"}
    assert not modify(DBInstanceClass="db.t4g.medium").get("PendingModifiedValues")


@pytest.mark.long
def test_a_window_applies_an_update_and_a_deferred_class(server):
    with Installation.running() as borealis:
        rds, main = borealis.client("rds"), {"DBClusterIdentifier": "main"}

        def pending():
            return rds.describe_pending_maintenance_actions()["PendingMaintenanceActions"]

        def wait_for_update():
            until("the update is applied", lambda: not pending())
            borealis.wait("db_cluster_available", **main)
            programs = [Path(f"/proc/{one['pid']}/exe").readlink() for one in borealis.json("status")["instances"]]
            assert programs == [server] * 2

        reinstall(server)
        (update,) = pending()
        assert "AutoAppliedAfterDate" not in update["PendingMaintenanceActionDetails"][0]
        rds.apply_pending_maintenance_action(
            ResourceIdentifier=update["ResourceIdentifier"], ApplyAction="db-upgrade", OptInType="immediate"
        )
        wait_for_update()

        cluster = rds.modify_db_cluster(
            **main, AutoMinorVersionUpgrade=True, PreferredMaintenanceWindow=window(in_hours=24)
        )
        (writer,) = [one for one in cluster["DBCluster"]["DBClusterMembers"] if one["IsClusterWriter"]]
        rds.modify_db_instance(DBInstanceIdentifier=writer["DBInstanceIdentifier"], DBInstanceClass="db.t4g.small")
        reinstall(server)
        assert datetime.now(UTC) < pending()[0]["PendingMaintenanceActionDetails"][0]["AutoAppliedAfterDate"]
        rds.modify_db_cluster(**main, PreferredMaintenanceWindow=window(in_hours=-1))
        wait_for_update()
        assert borealis.psql("main", "SHOW shared_buffers") == "128MB"


@pytest.mark.long
def test_a_major_version_upgrade_changes_the_parameter_group_with_it():
    with Installation.running("--engine-version", "17", "--readers", "0") as borealis:
        rds, main = borealis.client("rds"), {"DBClusterIdentifier": "main"}

        def modify(**members):
            return rds.modify_db_cluster(**main, **members)["DBCluster"]

        for major in ("17", "18"):
            group = {"DBClusterParameterGroupName": f"of{major}"}
            family = f"aurora-postgresql{major}"
            rds.create_db_cluster_parameter_group(**group, DBParameterGroupFamily=family, Description=family)
            parameter = {"ParameterName": "join_collapse_limit", "ParameterValue": major, "ApplyMethod": "immediate"}
            rds.modify_db_cluster_parameter_group(**group, Parameters=[parameter])
        modify(DBClusterParameterGroupName="of17", PreferredMaintenanceWindow=window(in_hours=24))
        borealis.wait("db_cluster_available", **main)
        (offer,) = rds.describe_db_engine_versions(Engine="aurora-postgresql", EngineVersion="17")["DBEngineVersions"]
        (target,) = (one["EngineVersion"] for one in offer["ValidUpgradeTarget"])

        with refused("InvalidParameterCombination", "AllowMajorVersionUpgrade"):
            modify(EngineVersion=target)
        upgrade = {"EngineVersion": target, "AllowMajorVersionUpgrade": True}
        with refused("InvalidParameterCombination", "of17 is custom"):
            modify(**upgrade)
        with refused("InvalidParameterCombination", "needs aurora-postgresql18"):
            modify(**upgrade, DBClusterParameterGroupName="of17")
        waiting = modify(**upgrade, DBClusterParameterGroupName="of18")
        assert (waiting["Status"], waiting["DBClusterParameterGroup"]) == ("available", "of17")
        assert waiting["PendingModifiedValues"] == {"EngineVersion": target}

        assert modify(ApplyImmediately=True)["Status"] == "upgrading"
        borealis.wait("db_cluster_available", **main)
        (cluster,) = rds.describe_db_clusters(**main)["DBClusters"]
        assert (cluster["EngineVersion"], cluster["DBClusterParameterGroup"]) == (target, "of18")
        assert borealis.psql("main", "SHOW server_version").startswith(target)
        assert borealis.psql("main", "SHOW join_collapse_limit") == "18"
        assert any("runs PostgreSQL 18" in event["Message"] for event in rds.describe_events()["Events"])
