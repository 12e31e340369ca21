"""What common Terraform modules send beside a cluster: other regions, settings without an effect, roles, log groups."""

import json

from installation import refused, until
from test_clusters import cluster, instance
from test_parameters import POSTGRESQL, group

ROLE = "arn:aws:iam::123456789012:role/monitoring"


def test_arns_name_the_callers_region_and_any_region_is_accepted(borealis, rds):
    irish, home = borealis.client("rds", region="eu-west-1"), cluster(rds, "main")["DBClusterArn"]
    described = cluster(irish, home)
    assert described["DBClusterArn"] == "arn:aws:rds:eu-west-1:123456789012:cluster:main"
    assert described["AvailabilityZones"][0] == "eu-west-1a"
    assert rds.describe_db_clusters(Filters=[{"Name": "db-cluster-id", "Values": [described["DBClusterArn"]]}])[
        "DBClusters"
    ]
    with refused("DBClusterNotFoundFault"):
        cluster(irish, home.replace("123456789012", "123456789013"))
    topics = [
        borealis.client("sns", region=region).create_topic(Name="one")["TopicArn"] for region in ["eu-west-1", None]
    ]
    assert topics == 2 * ["arn:aws:sns:eu-west-1:123456789012:one"]
    borealis.client("sns").delete_topic(TopicArn=topics[0])


def test_settings_without_an_effect_are_returned_and_announced(borealis, rds, postgresql):
    def modify(**settings):
        rds.modify_db_cluster(DBClusterIdentifier="pg", **settings)
        borealis.wait("db_cluster_available", DBClusterIdentifier="pg")

    with refused("InvalidParameterCombination", "log types"):
        modify(MonitoringInterval=5, CloudwatchLogsExportConfiguration={"EnableLogTypes": ["slowquery"]})
    with refused("InvalidParameterValue", "MonitoringInterval"):
        modify(MonitoringInterval=2)
    assert cluster(rds, "pg")["MonitoringInterval"] == 0

    modify(
        MonitoringInterval=60,
        MonitoringRoleArn=ROLE,
        CloudwatchLogsExportConfiguration={"EnableLogTypes": ["postgresql"]},
    )
    rds.modify_db_instance(DBInstanceIdentifier="pg-1", CACertificateIdentifier="rds-ca-rsa2048-g1")
    expected = {
        "MonitoringInterval": 60,
        "MonitoringRoleArn": ROLE,
        "EnabledCloudwatchLogsExports": ["postgresql"],
        "CACertificateIdentifier": "rds-ca-rsa2048-g1",
    }
    assert expected.items() <= instance(rds, "pg-1").items()
    until("each is announced", lambda: borealis.run("events").count("only recorded") == 3)
    rds.modify_db_instance(DBInstanceIdentifier="pg-1", CACertificateIdentifier="borealis-ca")
    modify(MonitoringInterval=0, CloudwatchLogsExportConfiguration={"DisableLogTypes": ["postgresql"]})
    assert "EnabledCloudwatchLogsExports" not in cluster(rds, "pg")


def test_a_group_may_ask_for_as_many_slots_as_there_are(rds):
    with group(rds, "DBCluster", "slots", POSTGRESQL) as slots:
        slots.set("pending-reboot", max_replication_slots="20", max_wal_senders="20")
        with refused("InvalidParameterValue", "always 20"):
            slots.set("pending-reboot", max_replication_slots="21")
        assert slots.values() == {"max_replication_slots": "20", "max_wal_senders": "20"}


def test_a_group_as_a_source_admits_no_network_and_cannot_be_deleted(borealis, rds, postgresql):
    ec2 = borealis.client("ec2")
    app, db = (ec2.create_security_group(GroupName=name, Description=name)["GroupId"] for name in ["app", "db"])
    rule = {"IpProtocol": "-1", "UserIdGroupPairs": [{"GroupId": app}], "IpRanges": [{"CidrIp": "192.0.2.0/24"}]}
    added = ec2.authorize_security_group_ingress(GroupId=db, IpPermissions=[rule])["SecurityGroupRules"]
    assert added[1]["ReferencedGroupInfo"]["GroupId"] == app
    for attached, allowed in [
        (db, "192.0.2.0/24"),
        (postgresql["VpcSecurityGroups"][0]["VpcSecurityGroupId"], "inherit"),
    ]:
        rds.modify_db_cluster(DBClusterIdentifier="pg", VpcSecurityGroupIds=[attached])
        borealis.wait("db_cluster_available", DBClusterIdentifier="pg")
        assert borealis.json("config", "get", "endpoint-allow", "--cluster", "pg")["value"] == [allowed]
    with refused("DependencyViolation"):
        ec2.delete_security_group(GroupId=app)
    for unused in [db, app]:
        ec2.delete_security_group(GroupId=unused)
    with refused("UnsupportedOperation", "Use the existing VPC"):
        ec2.create_vpc(CidrBlock="10.0.0.0/16")


def test_roles_and_log_groups_are_kept_until_they_are_deleted(borealis, read_only):
    iam, role, policy = borealis.client("iam"), {"RoleName": "monitoring"}, {"Statement": [{"Sid": "100% <a>"}]}
    assert iam.create_role(**role, AssumeRolePolicyDocument=json.dumps(policy))["Role"]["Arn"] == ROLE
    with refused("EntityAlreadyExists"):
        iam.create_role(RoleName="Monitoring", AssumeRolePolicyDocument="{}")
    assert read_only("iam").get_role(**role)["Role"]["AssumeRolePolicyDocument"] == policy
    attached = role | {"PolicyArn": "arn:aws:iam::aws:policy/service-role/AmazonRDSEnhancedMonitoringRole"}
    iam.attach_role_policy(**attached)
    with refused("DeleteConflict"):
        iam.delete_role(**role)
    iam.detach_role_policy(**attached)
    iam.delete_role(**role)
    assert iam.list_roles()["Roles"] == []

    logs, name = borealis.client("logs"), {"logGroupName": "/aws/rds/cluster/pg/postgresql"}
    logs.create_log_group(**name, tags={"team": "<b>"})
    logs.put_retention_policy(**name, retentionInDays=7)
    (described,) = logs.describe_log_groups(logGroupNamePrefix="/aws/rds")["logGroups"]
    assert described["retentionInDays"] == 7
    assert logs.list_tags_for_resource(resourceArn=described["logGroupArn"])["tags"] == {"team": "<b>"}
    with refused("UnsupportedOperation", "DownloadDBLogFilePortion"):
        logs.filter_log_events(**name)
    logs.delete_log_group(**name)
    with refused("ResourceNotFoundException"):
        logs.delete_log_group(**name)
