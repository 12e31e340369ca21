"""The actions of RDS Proxy."""

import pytest
from installation import refused
from test_network import role_at

PROXY = {"DBProxyName": "pool"}
GROUP = PROXY | {"TargetGroupName": "default"}
TARGET = PROXY | {"DBClusterIdentifiers": ["main"]}
SUBNETS = {"VpcSubnetIds": ["subnet-0000000000000000a", "subnet-0000000000000000b"]}
CREATION = PROXY | SUBNETS | {"EngineFamily": "POSTGRESQL", "RoleArn": "arn:aws:iam::123456789012:role/proxy"}
TAGS = [{"Key": "team", "Value": "sales"}]


@pytest.fixture
def proxy(borealis, rds):
    secrets = borealis.client("secretsmanager")
    auth = [{"SecretArn": secrets.create_secret(Name="pool", SecretString="{}")["ARN"], "IAMAuth": "DISABLED"}]
    yield rds.create_db_proxy(**CREATION, Auth=auth, Tags=TAGS)["DBProxy"]
    for one in rds.describe_db_proxies()["DBProxies"]:
        rds.delete_db_proxy(DBProxyName=one["DBProxyName"])
    assert rds.describe_db_proxy_endpoints()["DBProxyEndpoints"] == []
    secrets.delete_secret(SecretId="pool", ForceDeleteWithoutRecovery=True)


def test_the_addresses_from_before_the_registration_lead_to_the_target(borealis, rds, proxy):
    request = PROXY | SUBNETS | {"DBProxyEndpointName": "reads", "TargetRole": "READ_ONLY", "Tags": TAGS}
    reads = rds.create_db_proxy_endpoint(**request)["DBProxyEndpoint"]
    cluster, *instances = rds.register_db_proxy_targets(**TARGET)["DBProxyTargets"]
    assert role_at(borealis, proxy["Endpoint"], cluster["Port"]) == "writer"
    assert role_at(borealis, reads["Endpoint"], cluster["Port"]) == "reader"
    roles = {one["Role"]: role_at(borealis, one["Endpoint"], one["Port"]) for one in instances}
    assert roles == {"READ_WRITE": "writer", "READ_ONLY": "reader"}
    assert [one["TargetHealth"]["State"] for one in instances] == ["AVAILABLE"] * 2
    assert len(rds.describe_db_proxy_targets(**PROXY)["Targets"]) == 3

    with refused("DBProxyAlreadyExistsFault"):
        rds.create_db_proxy(**CREATION)
    with refused("DBProxyEndpointAlreadyExistsFault"):
        rds.create_db_proxy_endpoint(**request)
    with refused("DBProxyTargetAlreadyRegisteredFault"):
        rds.register_db_proxy_targets(**TARGET)
    rds.deregister_db_proxy_targets(**TARGET)
    with refused("DBProxyTargetNotFoundFault"):
        rds.deregister_db_proxy_targets(**TARGET)

    rds.modify_db_proxy(**PROXY, NewDBProxyName="renamed")
    rds.modify_db_proxy_endpoint(DBProxyEndpointName="reads", NewDBProxyEndpointName="reports")
    endpoints = rds.describe_db_proxy_endpoints(DBProxyName="renamed")["DBProxyEndpoints"]
    assert {one["DBProxyEndpointName"]: one["IsDefault"] for one in endpoints} == {"default": True, "reports": False}
    for arn in proxy["DBProxyArn"], reads["DBProxyEndpointArn"]:
        assert rds.list_tags_for_resource(ResourceName=arn)["TagList"] == TAGS
    rds.delete_db_proxy_endpoint(DBProxyEndpointName="reports")
    with refused("DBProxyEndpointNotFoundFault"):
        rds.list_tags_for_resource(ResourceName=reads["DBProxyEndpointArn"])
    with refused("DBProxyNotFoundFault"):
        rds.describe_db_proxies(**PROXY)


def test_a_setting_that_nothing_enforces_is_refused(rds, proxy):
    for name, value in {"RequireTLS": True, "IdleClientTimeout": 1800, "DebugLogging": True}.items():
        with refused("InvalidParameterCombination", name):
            rds.modify_db_proxy(**PROXY, **{name: value})
    for name, value in {"IAMAuth": "REQUIRED", "ClientPasswordAuthType": "POSTGRES_MD5"}.items():
        with refused("InvalidParameterValue", name):
            rds.modify_db_proxy(**PROXY, Auth=[proxy["Auth"][0] | {name: value}])
    with refused("InvalidParameterValue", "DefaultAuthScheme"):
        rds.modify_db_proxy(**PROXY, DefaultAuthScheme="IAM_AUTH")
    with refused("InvalidParameterValue", "MaxConnectionsPercent"):
        rds.modify_db_proxy_target_group(**GROUP, ConnectionPoolConfig={"MaxConnectionsPercent": 50})
    with refused("InvalidParameterCombination", "InitQuery"):
        rds.modify_db_proxy_target_group(**GROUP, ConnectionPoolConfig={"InitQuery": "SET ROLE app"})
    assert rds.describe_db_proxies()["DBProxies"] == [proxy]


def test_a_target_must_have_the_settings_of_its_proxy(borealis, rds, proxy):
    def set_timeout(seconds):
        rds.modify_db_proxy_target_group(**GROUP, ConnectionPoolConfig={"ConnectionBorrowTimeout": seconds})

    ec2 = borealis.client("ec2")
    closed = ec2.create_security_group(GroupName="closed", Description="test")["GroupId"]
    [own] = rds.describe_db_clusters(DBClusterIdentifier="main")["DBClusters"][0]["VpcSecurityGroups"]
    rds.modify_db_proxy(**PROXY, SecurityGroups=[closed])
    with refused("InvalidParameterCombination", "security groups"):
        rds.register_db_proxy_targets(**TARGET)
    rds.modify_db_proxy(**PROXY, SecurityGroups=[own["VpcSecurityGroupId"]])
    set_timeout(5)
    with refused("InvalidParameterCombination", "must be 120"):
        rds.register_db_proxy_targets(**TARGET)
    set_timeout(120)
    rds.register_db_proxy_targets(**TARGET)
    with refused("InvalidParameterCombination", "must be 120"):
        set_timeout(5)
    with refused("InvalidParameterCombination", "security groups"):
        rds.create_db_proxy_endpoint(**PROXY, **SUBNETS, DBProxyEndpointName="closed", VpcSecurityGroupIds=[closed])
    [group] = rds.describe_db_proxy_target_groups(**PROXY)["TargetGroups"]
    assert group["ConnectionPoolConfig"]["ConnectionBorrowTimeout"] == 120
    ec2.delete_security_group(GroupId=closed)

    rds.create_db_proxy(**CREATION | {"DBProxyName": "other", "EngineFamily": "MYSQL"})
    with refused("InvalidParameterValue", "EngineFamily"):
        rds.register_db_proxy_targets(**TARGET | {"DBProxyName": "other"})
