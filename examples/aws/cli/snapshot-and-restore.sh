#!/bin/sh
# Creates a cluster with aws-cli, takes a snapshot, drops a table, and recovers it from the snapshot. It deletes what it has created.
#
#   eval "$(borealis api environment)"
#   examples/aws/cli/snapshot-and-restore.sh
set -eu
: "${AWS_ENDPOINT_URL:?is not set, so the commands would go to AWS; see borealis api environment}"
export AWS_DEFAULT_OUTPUT=text AWS_PAGER=

# In the region us-east-1, version 1 of aws-cli ignores AWS_ENDPOINT_URL for RDS. The option works in every version and region.
aws() {
    command aws --endpoint-url "$AWS_ENDPOINT_URL" "$@"
}

describe() {
    aws rds describe-db-clusters --db-cluster-identifier "$1" --query "DBClusters[0].$2"
}

# A waiter checks only every 30 seconds, so it can return long after the instance is available.
add_instance() {
    aws rds create-db-instance --db-instance-identifier "$1-1" --db-cluster-identifier "$1" \
        --engine aurora-postgresql --db-instance-class db.t4g.medium --query DBInstance.DBInstanceArn
    aws rds wait db-instance-available --db-instance-identifier "$1-1"
}

sql() {
    PGHOST=$(describe "$1" Endpoint) PGPORT=$(describe "$1" Port) psql -XAt -U app -d shop -c "$2"
}

aws rds create-db-cluster --db-cluster-identifier example-cli --engine aurora-postgresql --database-name shop \
    --master-username app --manage-master-user-password --backup-retention-period 7 --query DBCluster.DBClusterArn
add_instance example-cli

secret=$(describe example-cli MasterUserSecret.SecretArn)
PGPASSWORD=$(aws secretsmanager get-secret-value --secret-id "$secret" --query SecretString |
    python3 -c 'import json, sys; print(json.load(sys.stdin)["password"])')
export PGPASSWORD
sql example-cli 'CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id'

aws rds create-db-cluster-snapshot --db-cluster-identifier example-cli --db-cluster-snapshot-identifier example-cli-release \
    --query DBClusterSnapshot.DBClusterSnapshotArn
aws rds wait db-cluster-snapshot-available --db-cluster-snapshot-identifier example-cli-release
sql example-cli 'DROP TABLE orders'

aws rds restore-db-cluster-from-snapshot --db-cluster-identifier example-cli-restored --snapshot-identifier example-cli-release \
    --engine aurora-postgresql --query DBCluster.DBClusterArn
add_instance example-cli-restored
sql example-cli-restored "SELECT count(*) || ' orders were recovered' FROM orders"

for cluster in example-cli example-cli-restored; do
    aws rds delete-db-instance --db-instance-identifier "$cluster-1" --query DBInstance.DBInstanceStatus
    aws rds delete-db-cluster --db-cluster-identifier "$cluster" --skip-final-snapshot --query DBCluster.Status
done
aws rds delete-db-cluster-snapshot --db-cluster-snapshot-identifier example-cli-release --query DBClusterSnapshot.Status
