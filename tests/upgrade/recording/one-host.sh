#!/usr/bin/env bash
# Creates these clusters on one host. Each has rows that the others lack, and the first three have a backup with a snapshot.
#
#   main     PostgreSQL from the command line, with a reader, a custom endpoint, a backtrack and a replication slot
#   shop     MariaDB from the API, encrypted with a generated master key
#   crm      MySQL from the API
#   billing  PostgreSQL from the API, stopped
#   staging  A clone of main, stopped
#   sealed   A clone of shop with a master key in a file, stopped
# shellcheck source=tests/upgrade/recording/common.sh
. "$(dirname "$0")/common.sh"

add_postgresql_rows() { postgresql "$1" <<<"INSERT INTO items (label) SELECT '$1 ' || n FROM generate_series(1, 100) n"; }
add_innodb_rows() { innodb "$1" <<<"INSERT INTO app.items (label) SELECT concat('$1 ', id) FROM app.items WHERE id <= 100"; }

# Takes the cluster's name, its engine, and further options.
create_through_api() {
    aws rds create-db-cluster --db-cluster-identifier "$1" --engine "$2" --database-name app --master-username owner \
        --manage-master-user-password --enable-http-endpoint --tags "Key=team,Value=$1" "${@:3}" >/dev/null
    aws rds create-db-instance --db-cluster-identifier "$1" --engine "$2" --db-instance-identifier "$1-1" \
        --db-instance-class db.t4g.medium --promotion-tier 3 >/dev/null
    await holds '.[] | select(.name == "'"$1"'").state == "available"' cluster list
    aws rds wait db-instance-available --db-instance-identifier "$1-1"
}

borealis up --engine-version 15 --retention 72h
borealis key add recorded
borealis key add backups --clusters shop --action 'rds:Describe*'
borealis endpoint add reports reader-1
borealis tag team=main
borealis parameter set lock_timeout=7s rds.logical_replication=1
borealis restart
borealis alarm set busy DatabaseConnections --above 500
postgresql main <"$recording/postgresql.sql"
lsn=$(postgresql main <<<'SELECT pg_current_wal_flush_lsn()')
postgresql main <<<'DELETE FROM items WHERE id > 10'
borealis backtrack --to "$lsn"
borealis backup on
borealis snapshot create main-kept
transcribe_postgresql main snapshots/main.txt
borealis clone staging
add_postgresql_rows staging
postgresql main <<<"CREATE UNLOGGED TABLE unlogged AS SELECT 42; SELECT pg_create_logical_replication_slot('feed', 'test_decoding')"
add_postgresql_rows main

aws rds create-db-cluster-parameter-group --db-cluster-parameter-group-name tuned --description Tuned \
    --db-parameter-group-family aurora-mysql8.0 --tags Key=team,Value=tuning
aws rds modify-db-cluster-parameter-group --db-cluster-parameter-group-name tuned \
    --parameters ParameterName=lock_wait_timeout,ParameterValue=77,ApplyMethod=immediate
aws rds create-db-subnet-group --db-subnet-group-name private --db-subnet-group-description Private \
    --subnet-ids subnet-0000000000000000a subnet-0000000000000000b
group=$(aws ec2 create-security-group --group-name clients --description Clients --query GroupId)
aws ec2 authorize-security-group-ingress --group-id "$group" --protocol tcp --port 3306 --cidr 192.0.2.0/24
create_through_api shop aurora-mysql --engine-version 8.0.mysql_aurora.3.08.0 --storage-encrypted --deletion-protection \
    --db-cluster-parameter-group-name tuned --db-subnet-group-name private --vpc-security-group-ids "$group"
create_through_api crm aurora-mysql --engine-version 8.4 --backup-retention-period 7
create_through_api billing aurora-postgresql --engine-version 15
postgresql billing <"$recording/postgresql.sql"
add_postgresql_rows billing
for cluster in shop crm; do
    innodb $cluster <"$recording/innodb.sql"
    aws rds create-db-cluster-snapshot --db-cluster-identifier $cluster --db-cluster-snapshot-identifier $cluster-kept
    await holds 'length == 1' snapshot list --cluster $cluster
    transcribe_innodb $cluster snapshots/$cluster.txt
done
borealis encryption export-key /run/disk/generated.key
borealis encryption generate-key /run/disk/file.key
borealis clone sealed --cluster shop --key file:/run/disk/file.key
for cluster in shop crm sealed; do
    add_innodb_rows $cluster
    transcribe_innodb $cluster clusters/$cluster.txt
done
for cluster in main staging billing; do transcribe_postgresql $cluster clusters/$cluster.txt; done
for cluster in main shop crm billing; do borealis backup now --cluster $cluster; done

secret=$(aws secretsmanager create-secret --name shop/reports --secret-string first --tags Key=team,Value=reports --query ARN)
aws secretsmanager put-secret-value --secret-id shop/reports --secret-string '{"username": "reporter", "password": "second"}'
aws rds create-db-proxy --db-proxy-name pool --engine-family MYSQL --auth "SecretArn=$secret" \
    --role-arn arn:aws:iam::123456789012:role/proxy --vpc-subnet-ids subnet-0000000000000000a subnet-0000000000000000b
aws rds register-db-proxy-targets --db-proxy-name pool --db-cluster-identifiers shop
topic=$(aws sns create-topic --name changes)
aws rds create-event-subscription --subscription-name changes --sns-topic-arn "$topic" --source-type db-cluster --source-ids shop
aws iam create-role --role-name proxy --assume-role-policy-document '{}'
aws logs create-log-group --log-group-name /aws/rds/cluster/shop/error

borealis cluster stop staging
borealis cluster stop sealed
aws rds stop-db-cluster --db-cluster-identifier billing >/dev/null
await holds '[.[] | select(.state == "stopped")] | length == 3' cluster list

transcribe resources.txt <<'END'
borealis cluster list --json | jq -c '.[] | [.id, .name, .engine, .state, .port, .tags]'
borealis key list --json | jq -c '.[] | [.name, .access_key_id, .limits]'
borealis endpoint list --json | jq -c '.[] | [.name, .port]'
borealis status --json | jq -c '[.volume.retention_seconds, [.instances[].role]]'
borealis encryption --cluster shop --json | jq -c '[.state, .master_key]'
borealis alarm describe busy --json | jq -c '[.name, .cluster]'
borealis audit verify --json | jq -r '.[].state'
borealis sql -- -qXAt -c 'SHOW lock_timeout' -c 'TABLE unlogged'
borealis sql -- -qXAt -c "SELECT count(*) FROM pg_logical_slot_peek_changes('feed', NULL, NULL) WHERE data LIKE 'table public.items:%'"
psql -qXAt "$(borealis status --json | jq -r .endpoints.custom.reports)" -c 'SELECT pg_is_in_recovery(), count(*) FROM items'
borealis sql --cluster shop -- -N -e 'SELECT @@lock_wait_timeout'
aws rds describe-db-clusters --query 'DBClusters[].[DBClusterIdentifier, Engine, Status, MasterUsername, StorageEncrypted, DeletionProtection, BackupRetentionPeriod, DBClusterParameterGroup, DBSubnetGroup, VpcSecurityGroups[0].VpcSecurityGroupId, TagList[0].Value]'
aws secretsmanager get-secret-value --secret-id shop/reports --query SecretString
END
transcribe api.txt <<'END'
aws rds describe-db-instances --query 'DBInstances[?PromotionTier == `3`].[DBInstanceIdentifier, DBInstanceClass, PromotionTier, Endpoint.Address, Endpoint.Port]'
aws rds describe-db-cluster-parameters --db-cluster-parameter-group-name tuned --source user --query 'Parameters[].[ParameterName, ParameterValue]'
aws rds list-tags-for-resource --resource-name arn:aws:rds:us-east-2:123456789012:cluster-pg:tuned --query 'TagList[].[Key, Value]'
aws rds describe-db-cluster-snapshots --query 'DBClusterSnapshots[].[DBClusterSnapshotIdentifier, Status, StorageEncrypted]'
aws rds describe-db-subnet-groups --db-subnet-group-name private --query 'DBSubnetGroups[].Subnets[].SubnetIdentifier'
aws rds describe-db-proxy-targets --db-proxy-name pool --query 'Targets[].[Type, RdsResourceId]'
aws rds describe-event-subscriptions --query 'EventSubscriptionsList[].[CustSubscriptionId, SnsTopicArn, SourceIdsList[0]]'
aws ec2 describe-security-groups --group-names clients --query 'SecurityGroups[].IpPermissions[].[FromPort, IpRanges[0].CidrIp]'
aws secretsmanager get-secret-value --secret-id shop/reports --version-stage AWSPREVIOUS --query SecretString
aws sns list-topics --query 'Topics[].TopicArn'
aws iam list-roles --query 'Roles[].RoleName'
aws logs describe-log-groups --query 'logGroups[].logGroupName'
END
# The master users log in with their managed secrets.
for cluster in shop crm; do
    arns=$(aws rds describe-db-clusters --db-cluster-identifier $cluster --query 'DBClusters[].[DBClusterArn, MasterUserSecret.SecretArn]')
    read -r resource secret <<<"$arns"
    transcribe api.txt <<<"aws rds-data execute-statement --resource-arn $resource --secret-arn '$secret' \
--sql 'SELECT count(*) FROM app.items' --query 'records[0][0].longValue'"
done

# A session with a temporary table is pinned, so that `clients` has an entry to show. The tests open one too.
PGAPPNAME=pinned borealis psql -- -qX -c 'CREATE TEMPORARY TABLE pinned ()' -c 'SELECT pg_sleep(600)' >/dev/null 2>&1 &
sleep 5
describe_outputs <<'END'
status
status --cluster shop
status --cluster crm
storage
storage list
cluster list
cluster describe main
clients
connection-string
config list
reader list
endpoint list
parameter list
capacity
backup
snapshot list
snapshot list --cluster shop
encryption --cluster shop
key list
password schedule
alarm describe busy
subscription list
audit verify
metadata
version
END
