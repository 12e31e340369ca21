"""Unmodified aws-cli runs every action of a cluster's life cycle, and SQL confirms the effects."""

import shlex

import pytest
from installation import checked, until

ENGINE = "--engine aurora-postgresql"
FAMILY = "--db-parameter-group-family aurora-postgresql15"
CLUSTER = "--db-cluster-identifier cli"
CLUSTER_GROUP = "--db-cluster-parameter-group-name cli"
INSTANCE_GROUP = "--db-parameter-group-name cli"
SUBNET_GROUP = "--db-subnet-group-name cli"
SNAPSHOT = "--db-cluster-snapshot-identifier cli"


class Shell:
    """aws-cli and psql. Waiting uses boto3, because the waiters of aws-cli pause for 30 seconds."""

    def __init__(self, borealis):
        self.borealis = borealis
        self.client = borealis.client("rds")
        self.password = "first-password"

    def rds(self, line):
        return self.borealis.aws("rds", *shlex.split(line))

    def cluster(self, name="cli"):
        return self.client.describe_db_clusters(DBClusterIdentifier=name)["DBClusters"][0]

    def sql(self, statement, name="cli"):
        cluster = self.cluster(name)
        url = f"postgres://app@{cluster['Endpoint']}:{cluster['Port']}/shop"
        environment = self.borealis.environment | {"PGPASSWORD": self.password}
        return checked(["psql", "-XAtq", url, "-c", statement], env=environment).strip()

    def settle(self, name="cli"):
        self.borealis.wait("db_cluster_available", DBClusterIdentifier=name)
        self.borealis.wait("db_instance_available", Filters=[{"Name": "db-cluster-id", "Values": [name]}])

    def add_instance(self, cluster, number, options=""):
        names = f"--db-cluster-identifier {cluster} --db-instance-identifier {cluster}-{number}"
        self.rds(f"create-db-instance {names} {ENGINE} --db-instance-class db.t4g.medium {options}")
        self.settle(cluster)

    def delete(self, name):
        for member in self.cluster(name)["DBClusterMembers"]:
            self.rds(f"delete-db-instance --db-instance-identifier {member['DBInstanceIdentifier']}")
        self.rds(f"delete-db-cluster --db-cluster-identifier {name} --skip-final-snapshot")
        self.borealis.wait("db_cluster_deleted", DBClusterIdentifier=name)
        assert name not in [cluster["name"] for cluster in self.borealis.json("cluster", "list")]


@pytest.mark.long
def test_aws_cli_runs_the_life_cycle_of_a_cluster(borealis):
    assert borealis.environment["AWS_DEFAULT_REGION"] != "us-east-1", "aws-cli 1 would ignore AWS_ENDPOINT_URL"
    shell = Shell(borealis)
    for step in [read_catalog, create, change_parameters, tag, modify, interrupt, restore, delete]:
        step(shell)


def read_catalog(shell):
    assert shell.rds(f"describe-db-engine-versions {ENGINE}")["DBEngineVersions"]
    options = shell.rds(f"describe-orderable-db-instance-options {ENGINE}")["OrderableDBInstanceOptions"]
    assert "db.r6g.large" in [option["DBInstanceClass"] for option in options]
    defaults = shell.rds(f"describe-engine-default-cluster-parameters {FAMILY}")["EngineDefaults"]["Parameters"]
    assert "work_mem" in [parameter["ParameterName"] for parameter in defaults]
    assert shell.rds("describe-global-clusters")["GlobalClusters"] == []
    assert shell.rds("describe-certificates")["Certificates"]


def create(shell):
    subnets = shell.borealis.aws("ec2", "describe-subnets", "--query", "Subnets[].SubnetId")
    two, three = " ".join(subnets[:2]), " ".join(subnets)
    shell.rds(f"create-db-subnet-group {SUBNET_GROUP} --db-subnet-group-description test --subnet-ids {two}")
    shell.rds(f"modify-db-subnet-group {SUBNET_GROUP} --subnet-ids {three}")
    assert len(shell.rds(f"describe-db-subnet-groups {SUBNET_GROUP} --query DBSubnetGroups[0].Subnets")) == 3
    shell.rds(f"create-db-cluster-parameter-group {CLUSTER_GROUP} {FAMILY} --description test")
    shell.rds(f"create-db-parameter-group {INSTANCE_GROUP} {FAMILY} --description test")

    user = f"--master-username app --master-user-password {shell.password} --database-name shop"
    shell.rds(f"create-db-cluster {CLUSTER} {ENGINE} {user} {CLUSTER_GROUP} {SUBNET_GROUP}")
    shell.add_instance("cli", 1, INSTANCE_GROUP)
    shell.rds("wait db-instance-available --db-instance-identifier cli-1")
    assert shell.sql("SELECT current_user, current_database()") == "app|shop"
    shell.sql("CREATE TABLE orders AS SELECT 1 AS id")


def change_parameters(shell):
    for kind, group in [("db-cluster", CLUSTER_GROUP), ("db", INSTANCE_GROUP)]:
        assert shell.rds(f"describe-{kind}-parameter-groups {group} --query *[0].Description") == ["test"]
        change = "ParameterName=work_mem,ParameterValue=9216,ApplyMethod=immediate"
        shell.rds(f"modify-{kind}-parameter-group {group} --parameters {change}")
        until("the parameter applies", lambda: shell.sql("SHOW work_mem") == "9MB")
        [changed] = shell.rds(f"describe-{kind}-parameters {group} --source user")["Parameters"]
        assert changed["ParameterValue"] == "9216"
        shell.rds(f"reset-{kind}-parameter-group {group} --reset-all-parameters")
        until("the parameter is reset", lambda: shell.sql("SHOW work_mem") != "9MB")
    shell.settle()


def tag(shell):
    resource = f"--resource-name {shell.cluster()['DBClusterArn']}"
    shell.rds(f"add-tags-to-resource {resource} --tags Key=team,Value=shop Key=stage,Value=test")
    shell.rds(f"remove-tags-from-resource {resource} --tag-keys stage")
    assert shell.rds(f"list-tags-for-resource {resource}")["TagList"] == [{"Key": "team", "Value": "shop"}]


def modify(shell):
    shell.password = "second-password"
    changes = f"--master-user-password {shell.password} --backup-retention-period 3"
    shell.rds(f"modify-db-cluster {CLUSTER} {changes} --apply-immediately")
    shell.settle()
    assert shell.rds(f"describe-db-clusters {CLUSTER} --query DBClusters[0].BackupRetentionPeriod") == 3

    memory = "SELECT current_setting('shared_buffers'), current_setting('effective_cache_size')"
    before, instance = shell.sql(memory), "--db-instance-identifier cli-1"
    shell.rds(f"modify-db-instance {instance} --db-instance-class db.r6g.large --apply-immediately")
    shell.settle()
    assert shell.rds(f"describe-db-instances {instance} --query DBInstances[0].DBInstanceClass") == "db.r6g.large"
    assert shell.sql(memory) != before


def interrupt(shell):
    starts = [shell.sql("SELECT pg_postmaster_start_time()")]

    def expect_another_server(line):
        shell.rds(line)
        shell.settle()
        start = shell.sql("SELECT pg_postmaster_start_time() FROM orders")
        assert start and start not in starts, line
        starts.append(start)

    expect_another_server("reboot-db-instance --db-instance-identifier cli-1")
    shell.add_instance("cli", 2)
    expect_another_server(f"failover-db-cluster {CLUSTER} --target-db-instance-identifier cli-2")
    roles = {one["DBInstanceIdentifier"]: one["IsClusterWriter"] for one in shell.cluster()["DBClusterMembers"]}
    assert roles == {"cli-1": False, "cli-2": True}
    events = shell.rds("describe-events --source-type db-cluster --source-identifier cli")["Events"]
    assert any("failover" in event["EventCategories"] for event in events)

    shell.rds(f"stop-db-cluster {CLUSTER}")
    until("the cluster has stopped", lambda: shell.cluster()["Status"] == "stopped")
    with pytest.raises(AssertionError, match="Connection refused"):
        shell.sql("SELECT 1")
    expect_another_server(f"start-db-cluster {CLUSTER}")


def restore(shell):
    shell.rds(f"create-db-cluster-snapshot {CLUSTER} {SNAPSHOT}")
    shell.borealis.wait("db_cluster_snapshot_available", DBClusterSnapshotIdentifier="cli")
    assert shell.rds(f"describe-db-cluster-snapshots {CLUSTER} --query DBClusterSnapshots[].Status") == ["available"]
    shell.sql("UPDATE orders SET id = 2")
    time = shell.sql("SELECT to_json(now())")
    shell.sql("UPDATE orders SET id = 3")
    for line, expected in [
        (f"restore-db-cluster-from-snapshot --snapshot-identifier cli {ENGINE}", "1"),
        (f"restore-db-cluster-to-point-in-time --source-db-cluster-identifier cli --restore-to-time {time}", "2"),
    ]:
        shell.rds(f"{line} --db-cluster-identifier cli-restored")
        shell.add_instance("cli-restored", 1)
        assert shell.sql("SELECT id FROM orders", "cli-restored") == expected
        shell.delete("cli-restored")


def delete(shell):
    shell.rds(f"delete-db-cluster-snapshot {SNAPSHOT}")
    shell.borealis.wait("db_cluster_snapshot_deleted", DBClusterSnapshotIdentifier="cli")
    shell.delete("cli")
    for kind, group in [("cluster-parameter", CLUSTER_GROUP), ("parameter", INSTANCE_GROUP), ("subnet", SUBNET_GROUP)]:
        shell.rds(f"delete-db-{kind}-group {group}")
        with pytest.raises(AssertionError, match="NotFound"):
            shell.rds(f"describe-db-{kind}-groups {group}")
