"""Creates a cluster with boto3, and tries a change on a copy-on-write clone. It deletes what it has created.

Run `eval "$(borealis api environment)"` first. SQL goes through the Data API, so no database driver is needed.
"""

import os
from typing import Any

import boto3

ENGINE = "aurora-postgresql"
# Without this variable the calls would go to AWS, so the example requires it.
ENDPOINT = os.environ["AWS_ENDPOINT_URL"]
rds = boto3.client("rds", endpoint_url=ENDPOINT)
data = boto3.client("rds-data", endpoint_url=ENDPOINT)


def wait(waiter: str, **parameters: str) -> None:
    rds.get_waiter(waiter).wait(**parameters, WaiterConfig={"Delay": 1, "MaxAttempts": 300})


def add_instance(name: str) -> Any:
    """Returns the cluster's description once its instance is available."""
    rds.create_db_instance(
        DBInstanceIdentifier=f"{name}-1", DBClusterIdentifier=name, Engine=ENGINE, DBInstanceClass="db.t4g.medium"
    )
    wait("db_instance_available", DBInstanceIdentifier=f"{name}-1")
    cluster = rds.describe_db_clusters(DBClusterIdentifier=name)["DBClusters"][0]
    rds.enable_http_endpoint(ResourceArn=cluster["DBClusterArn"])
    return cluster


def main() -> None:
    rds.create_db_cluster(
        DBClusterIdentifier="example-boto3",
        Engine=ENGINE,
        DatabaseName="shop",
        MasterUsername="app",
        ManageMasterUserPassword=True,
    )
    original = add_instance("example-boto3")
    # The clone has the same users and passwords, so this secret opens both clusters.
    secret = original["MasterUserSecret"]["SecretArn"]

    def execute(cluster: Any, sql: str) -> Any:
        return data.execute_statement(resourceArn=cluster["DBClusterArn"], secretArn=secret, database="shop", sql=sql)

    execute(original, "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id")
    rds.restore_db_cluster_to_point_in_time(
        DBClusterIdentifier="example-boto3-clone",
        SourceDBClusterIdentifier="example-boto3",
        RestoreType="copy-on-write",
        UseLatestRestorableTime=True,
    )
    clone = add_instance("example-boto3-clone")
    execute(clone, "DELETE FROM orders WHERE id > 10")

    for cluster in (clone, original):
        name = cluster["DBClusterIdentifier"]
        [[count]] = execute(cluster, "SELECT count(*) FROM orders")["records"]
        print(f"{name} has {count['longValue']} orders")
        rds.delete_db_instance(DBInstanceIdentifier=f"{name}-1")
        rds.delete_db_cluster(DBClusterIdentifier=name, SkipFinalSnapshot=True)
        wait("db_cluster_deleted", DBClusterIdentifier=name)


if __name__ == "__main__":
    main()
