"""A pytest plugin that points moto's unmodified tests at a Borealis directory.

The tests were written for a mock, so the plugin adapts to two of its habits. A mock finishes at once, so each change is
followed by a wait. It also accepts anything, so placeholders are replaced in the requests, and a deletion that names
no final snapshot skips it. Responses are never changed.
"""

import tomllib
from pathlib import Path

import boto3
import moto
import pytest
from installation import Installation, until

# A parameter, its placeholder, and the replacement. `None` removes the parameter.
PLACEHOLDERS = [
    ("Engine", "postgres", "aurora-postgresql"),
    ("Engine", "mysql", "aurora-mysql"),
    ("AllocatedStorage", 10, None),
    ("DBClusterInstanceClass", "db.m1.small", None),
    ("DBInstanceClass", "db.m1.small", "db.t3.small"),
    ("DatabaseName", "staging-postgres", "staging"),
    ("DBName", "staging-postgres", None),
    ("MasterUsername", "test-user", "test_user"),
    ("EngineVersion", "12.14", "15"),
    ("DBParameterGroupFamily", "aurora5.6", "aurora-mysql8.0"),
]
LISTED = tomllib.loads(Path(__file__).with_name("moto_failures.toml").read_text())
REASONS = {test: entry["reason"] for entry in LISTED["failure"] for test in entry["tests"]}

moto.mock_aws = lambda function: function


def pytest_collection_modifyitems(items):
    for item in items:
        if reason := REASONS.get(item.name) or REASONS.get(item.originalname):
            item.add_marker(pytest.mark.xfail(reason=reason, strict=True))


def replace_placeholders(params, model, **_):
    if model.name == "DeleteDBCluster" and "FinalDBSnapshotIdentifier" not in params:
        params.setdefault("SkipFinalSnapshot", True)
    for name, placeholder, replacement in PLACEHOLDERS:
        if params.get(name) == placeholder:
            params[name] = replacement
            if replacement is None:
                del params[name]


def is_idle(rds):
    statuses = {one["Status"] for one in rds.describe_db_clusters()["DBClusters"]}
    statuses |= {one["DBInstanceStatus"] for one in rds.describe_db_instances()["DBInstances"]}
    statuses |= {one["Status"] for one in rds.describe_db_cluster_snapshots()["DBClusterSnapshots"]}
    return statuses <= {"available", "stopped", "failed"}


def delete_everything(borealis, rds):
    for cluster in rds.describe_db_clusters()["DBClusters"]:
        name = {"DBClusterIdentifier": cluster["DBClusterIdentifier"]}
        if cluster["DeletionProtection"]:
            borealis.run("cluster", "unprotect", *name.values(), "--yes")
        if cluster["DBClusterMembers"] and cluster["Status"] == "stopped":
            rds.start_db_cluster(**name)
        for member in sorted(cluster["DBClusterMembers"], key=lambda member: member["IsClusterWriter"]):
            rds.delete_db_instance(DBInstanceIdentifier=member["DBInstanceIdentifier"])
        rds.delete_db_cluster(**name, SkipFinalSnapshot=True)
    for snapshot in rds.describe_db_cluster_snapshots(SnapshotType="manual")["DBClusterSnapshots"]:
        rds.delete_db_cluster_snapshot(DBClusterSnapshotIdentifier=snapshot["DBClusterSnapshotIdentifier"])
    for stem, noun in [("db_cluster_parameter_group", "DBClusterParameterGroup"), ("db_subnet_group", "DBSubnetGroup")]:
        for group in getattr(rds, f"describe_{stem}s")()[f"{noun}s"]:
            if not group[f"{noun}Name"].startswith("default"):
                getattr(rds, f"delete_{stem}")(**{f"{noun}Name": group[f"{noun}Name"]})


@pytest.fixture(scope="session")
def borealis():
    """Every client that a test creates gets this directory's address and key."""
    with Installation.running("--readers", 0) as installation, pytest.MonkeyPatch.context() as patch:
        installation.run("config", "set", "api-region", "us-west-2")
        installation.run("restart", "api")
        installation.read_environment()
        clients = {service: installation.client(service) for service in ["rds", "ec2", "kms", "sts", "secretsmanager"]}

        def wait(model, **_):
            if not model.name.startswith(("Describe", "List")):
                until(f"{model.name} has finished", lambda: is_idle(clients["rds"]))

        clients["rds"].meta.events.register("before-parameter-build", replace_placeholders)
        clients["rds"].meta.events.register("after-call", wait)
        patch.setattr(boto3, "client", lambda service, *_, **__: clients[service])
        delete_everything(installation, clients["rds"])
        yield installation


@pytest.fixture(autouse=True)
def empty_account(borealis):
    yield
    delete_everything(borealis, boto3.client("rds"))
