"""A cluster is restored from its store alone."""

import shutil
import tempfile

from installation import Installation


def test_the_store_is_enough_to_restore_a_cluster_and_its_description():
    with tempfile.TemporaryDirectory(prefix="borealis-test-store-") as folder:
        with Installation.running("--readers", "0") as lost:
            shutil.chown(folder, lost.directory.stat().st_uid)
            lost.run("backup", "store", "set", f"file://{folder}")
            rds = lost.client("rds")
            major = rds.describe_db_clusters()["DBClusters"][0]["EngineVersion"].split(".")[0]
            rds.create_db_cluster_parameter_group(
                DBClusterParameterGroupName="tuned", DBParameterGroupFamily=f"aurora-postgresql{major}", Description="a"
            )
            parameter = {"ParameterName": "work_mem", "ParameterValue": "7168", "ApplyMethod": "immediate"}
            rds.modify_db_cluster_parameter_group(DBClusterParameterGroupName="tuned", Parameters=[parameter])
            attributes = {"MasterUsername": "app", "DatabaseName": "orders", "DeletionProtection": True}
            tags = [{"Key": "team", "Value": "sales"}]
            shop = {"DBClusterIdentifier": "shop", "Engine": "aurora-postgresql"}
            rds.create_db_cluster(
                **shop,
                **attributes,
                EngineVersion=major,
                ManageMasterUserPassword=True,
                DBClusterParameterGroupName="tuned",
                Tags=tags,
            )
            for name in ["shop-1", "shop-2"]:
                rds.create_db_instance(**shop, DBInstanceIdentifier=name, DBInstanceClass="db.t4g.medium")
                lost.wait("db_instance_available", DBInstanceIdentifier=name)
            lost.run("backup", "now", "--cluster", "shop")

        (repository,) = lost.json("backup", "list", f"file://{folder}")
        assert "/shop-" in repository["url"] and repository["spans"]
        with Installation.running("--restore", repository["url"]) as restored:
            rds = restored.client("rds")
            (cluster,) = rds.describe_db_clusters()["DBClusters"]
            expected = attributes | {"TagList": tags, "DBClusterParameterGroup": "tuned"}
            assert {name: cluster[name] for name in expected} == expected
            members = {one["DBInstanceIdentifier"]: one["IsClusterWriter"] for one in cluster["DBClusterMembers"]}
            assert members == {"shop-1": True, "shop-2": False}
            (stored,) = rds.describe_db_cluster_parameters(DBClusterParameterGroupName="tuned", Source="user")[
                "Parameters"
            ]
            assert (stored["ParameterValue"], restored.psql("main", "SHOW work_mem")) == ("7168", "7MB")
