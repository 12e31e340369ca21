"""Access keys that are limited to clusters, database users and actions."""

import base64
import json
import subprocess

import pytest
from botocore.exceptions import ClientError
from installation import refused
from test_access import MAIN, send


def denies(call, **parameters):
    with pytest.raises(ClientError, match="AccessDenied.*The key limited"):
        call(**parameters)


def scrape_status(borealis):
    key = borealis.json("api", "environment", "--key", "limited")
    basic = base64.b64encode(f"{key['access_key_id']}:{key['secret_access_key']}".encode()).decode()
    return send(borealis, None, {"Authorization": f"Basic {basic}"}, "/metrics")[0]


def error_code(borealis, *arguments):
    done = subprocess.run(borealis.command("--json", *arguments), capture_output=True, text=True)
    return json.loads(done.stderr)["error"]["code"]


def test_a_key_that_may_only_connect_can_do_nothing_else(borealis):
    with borealis.key("limited", "--connect", "app,report_*") as client:
        assert "connect=app,report_*" in borealis.run("key", "list")
        denies(client("rds").describe_db_clusters)
        denies(client("secretsmanager").list_secrets)
        denies(client("cloudwatch").list_metrics)
        denies(client("sns").list_topics)
        denies(client("sts").get_caller_identity)
        assert scrape_status(borealis) == 401
        assert error_code(borealis, "console", "--key", "limited") == "permission-denied"
    for options in ["--action", "Describe*"], ["--connect", ""], ["--connect", "app", "--read-only"]:
        assert error_code(borealis, "key", "add", "limited", *options) == "invalid-argument"


def test_a_key_calls_only_its_actions_as_its_users(borealis, postgresql):
    login = {"resourceArn": postgresql["DBClusterArn"], "secretArn": postgresql["MasterUserSecret"]["SecretArn"]}
    with borealis.key("limited", "--action", "rds:Describe*,cloudwatch:*,rds-data:*", "--connect", "other") as client:
        client("sts").get_caller_identity()
        client("rds").describe_db_clusters()
        denies(client("rds").list_tags_for_resource, ResourceName=MAIN)
        denies(client("ec2").describe_vpcs)
        denies(client("rds-data").execute_statement, sql="SELECT 1", **login)
        assert scrape_status(borealis) == 200


def test_a_key_reaches_only_the_resources_of_its_clusters(borealis, rds, postgresql):
    arn, secret = postgresql["DBClusterArn"], postgresql["MasterUserSecret"]["SecretArn"]
    snapshot = {"DBClusterSnapshotIdentifier": "main-lookalike"}
    endpoint = {"DBClusterEndpointIdentifier": "main-lookalike"}
    rds.create_db_cluster_endpoint(DBClusterIdentifier="pg", EndpointType="ANY", **endpoint)
    rds.create_db_cluster_snapshot(DBClusterIdentifier="pg", **snapshot)
    borealis.wait("db_cluster_snapshot_available", **snapshot)

    with borealis.key("limited", "--clusters", "main*") as client:
        own, secrets, cloudwatch = client("rds"), client("secretsmanager"), client("cloudwatch")
        for name in "clusters", "instances", "cluster_endpoints", "cluster_snapshots", "cluster_automated_backups":
            assert "'pg'" in str(getattr(rds, f"describe_db_{name}")())
            assert "'pg'" not in str(getattr(own, f"describe_db_{name}")()), name
        assert own.describe_db_clusters()["DBClusters"][0]["DBClusterArn"] == MAIN
        events = {"SourceType": "db-cluster", "SourceIdentifier": "pg"}
        assert rds.describe_events(**events)["Events"] and not own.describe_events(**events)["Events"]
        metrics = str(cloudwatch.list_metrics(MetricName="CPUUtilization"))
        assert "'main'" in metrics and "'pg" not in metrics

        for reference in "pg", "PG", arn, postgresql["DbClusterResourceId"]:
            denies(own.describe_db_clusters, DBClusterIdentifier=reference)
            denies(own.stop_db_cluster, DBClusterIdentifier=reference)
        denies(own.reboot_db_instance, DBInstanceIdentifier="pg-1")
        denies(own.list_tags_for_resource, ResourceName=arn)
        denies(own.delete_db_cluster_endpoint, **endpoint)
        denies(own.delete_db_cluster_snapshot, **snapshot)
        new, engine = {"DBClusterIdentifier": "main-2"}, {"Engine": "aurora-postgresql"}
        denies(own.restore_db_cluster_from_snapshot, SnapshotIdentifier="main-lookalike", **new, **engine)
        restore = own.restore_db_cluster_to_point_in_time
        denies(restore, SourceDbClusterResourceId=postgresql["DbClusterResourceId"], **new)
        denies(restore, SourceDBClusterIdentifier="main", DBClusterIdentifier="other")
        denies(own.create_db_cluster, DBClusterIdentifier="other", **engine)
        denies(own.delete_db_cluster_parameter_group, DBClusterParameterGroupName="shared")
        denies(client("pi").get_resource_metadata, ServiceType="RDS", Identifier="pg-1")
        denies(client("ec2").create_security_group, GroupName="shared", Description="shared")
        denies(cloudwatch.describe_alarms)
        with refused("DBClusterNotFoundFault"):
            own.describe_db_clusters(**new)
        assert scrape_status(borealis) == 401

        own_secret = secrets.create_secret(Name="main/app", SecretString="{}")["ARN"]
        assert [one["Name"] for one in secrets.list_secrets()["SecretList"]] == ["main/app"]
        denies(secrets.get_secret_value, SecretId=secret)
        denies(secrets.create_secret, Name="pg/app", SecretString="{}")
        denies(client("rds-data").begin_transaction, resourceArn=MAIN, secretArn=secret)
        denies(client("rds-data").begin_transaction, resourceArn=arn, secretArn=own_secret)
        secrets.delete_secret(SecretId=own_secret, ForceDeleteWithoutRecovery=True)

    with borealis.key("limited", "--cluster", "pg") as client:
        client("secretsmanager").get_secret_value(SecretId=secret)
        client("rds-data").execute_statement(resourceArn=arn, secretArn=secret, sql="SELECT 1")
        client("rds").delete_db_cluster_endpoint(**endpoint)
        client("rds").delete_db_cluster_snapshot(**snapshot)
