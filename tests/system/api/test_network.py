"""Endpoints, security groups, subnet groups and certificates, on loopback."""

import hashlib
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest
from installation import checked, refused, until


@pytest.fixture(scope="module")
def ec2(borealis):
    return borealis.client("ec2")


@pytest.fixture
def group(ec2):
    tags = [{"ResourceType": "security-group", "Tags": [{"Key": "team", "Value": "<b>sales</b>"}]}]
    group = ec2.create_security_group(GroupName="clients", Description="test", TagSpecifications=tags)["GroupId"]
    yield group
    ec2.delete_security_group(GroupId=group)


def tcp(port, network):
    return {"IpProtocol": "tcp", "FromPort": port, "ToPort": port, "IpRanges": [{"CidrIp": network}]}


def role_at(borealis, address, port):
    statement = "SELECT CASE WHEN pg_is_in_recovery() THEN 'reader' ELSE 'writer' END"
    login, _ = borealis.run("connection-string").split("@")
    return checked(["psql", "-XAtc", statement, f"{login}@{address}:{port}/postgres"]).strip()


def is_closed(address, port):
    with socket.socket() as client:
        return client.connect_ex((address, port)) != 0


def test_every_address_leads_to_its_instances(borealis, rds):
    [cluster] = rds.describe_db_clusters(DBClusterIdentifier="main")["DBClusters"]
    port, members = cluster["Port"], cluster["DBClusterMembers"]
    roles = {"writer" if one["IsClusterWriter"] else "reader": one["DBInstanceIdentifier"] for one in members}
    assert role_at(borealis, cluster["Endpoint"], port) == "writer"
    assert role_at(borealis, cluster["ReaderEndpoint"], port) == "reader"
    for role, identifier in roles.items():
        [instance] = rds.describe_db_instances(DBInstanceIdentifier=identifier)["DBInstances"]
        assert role_at(borealis, instance["Endpoint"]["Address"], instance["Endpoint"]["Port"]) == role

    name, tags = {"DBClusterEndpointIdentifier": "reports"}, [{"Key": "team", "Value": "sales"}]
    custom = rds.create_db_cluster_endpoint(**name, DBClusterIdentifier="main", EndpointType="READER", Tags=tags)
    address = custom["Endpoint"]
    until("the endpoint listens", lambda: not is_closed(address, port))
    assert {role_at(borealis, address, port) for _ in range(3)} == {"reader"}
    assert rds.list_tags_for_resource(ResourceName=custom["DBClusterEndpointArn"])["TagList"] == tags
    with refused("DBClusterEndpointAlreadyExistsFault"):
        rds.create_db_cluster_endpoint(**name, DBClusterIdentifier="main", EndpointType="ANY")
    with refused("DBInstanceNotFound"):
        rds.modify_db_cluster_endpoint(**name, StaticMembers=["absent"])
    with refused("InvalidParameterValue"):
        rds.modify_db_cluster_endpoint(**name, StaticMembers=[roles["writer"]], ExcludedMembers=[roles["reader"]])

    rds.modify_db_cluster_endpoint(**name, EndpointType="ANY", StaticMembers=[roles["writer"]])
    until("the endpoint leads to the writer", lambda: role_at(borealis, address, port) == "writer")
    listed = rds.describe_db_cluster_endpoints(DBClusterIdentifier="main")["DBClusterEndpoints"]
    assert [one["EndpointType"] for one in listed] == ["WRITER", "READER", "CUSTOM"]
    assert (listed[2]["Endpoint"], listed[2]["StaticMembers"]) == (address, [roles["writer"]])
    rds.delete_db_cluster_endpoint(**name)
    until("the endpoint is closed", lambda: is_closed(address, port))
    assert rds.describe_db_cluster_endpoints(**name)["DBClusterEndpoints"] == []


def test_rules_become_the_allow_list(borealis, rds, ec2, postgresql, group):
    def attach(*groups):
        rds.modify_db_cluster(DBClusterIdentifier="pg", VpcSecurityGroupIds=groups)
        borealis.wait("db_cluster_available", DBClusterIdentifier="pg")

    def allowed():
        return borealis.json("config", "get", "endpoint-allow", "--cluster", "pg")["value"]

    default = postgresql["VpcSecurityGroups"][0]["VpcSecurityGroupId"]
    with refused("InvalidParameterValue"):
        attach("sg-absent")
    attach(group)
    assert allowed() == []
    rules = [tcp(5432, "192.0.2.1/32"), tcp(postgresql["Port"], "192.0.2.2/32"), tcp(22, "0.0.0.0/0")]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda rule: ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[rule]), rules))
    assert allowed() == ["192.0.2.1/32", "192.0.2.2/32"]
    ec2.revoke_security_group_ingress(GroupId=group, IpPermissions=rules[:1])
    assert allowed() == ["192.0.2.2/32"]
    with refused("DependencyViolation"):
        ec2.delete_security_group(GroupId=group)
    attach(default)
    assert allowed() == ["inherit"]


def test_a_refused_rule_changes_nothing(ec2, group):
    def described():
        return ec2.describe_security_groups(Filters=[{"Name": "tag:team", "Values": ["<b>*"]}])["SecurityGroups"]

    [before], valid = described(), tcp(5432, "192.0.2.0/24")
    for code, rules in [
        ("InvalidPermission.Duplicate", [valid]),
        ("InvalidParameterValue", [tcp(5432, "192.0.2.0/33")]),
        ("InvalidParameterValue", [tcp(65536, "192.0.2.0/24")]),
        ("InvalidParameterValue", [valid | {"PrefixListIds": [{"PrefixListId": "pl-1"}]}]),
        ("InvalidGroup.NotFound", [tcp(5432, "198.51.100.0/24") | {"UserIdGroupPairs": [{"GroupId": "sg-absent"}]}]),
        ("RulesPerSecurityGroupLimitExceeded", [tcp(port, "192.0.2.0/24") for port in range(60)]),
    ]:
        with refused(code):
            ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[valid, *rules])
    with refused("InvalidParameterValue", "outbound"):
        ec2.authorize_security_group_egress(GroupId=group, IpPermissions=[valid])
    with refused("InvalidPermission.NotFound"):
        ec2.revoke_security_group_ingress(GroupId=group, IpPermissions=[valid])
    with refused("OperationNotPermitted"):
        ec2.authorize_security_group_ingress(GroupName="default", IpPermissions=[valid])
    with refused("InvalidID"):
        ec2.delete_tags(Resources=[group, "sg-absent"])
    assert described() == [before]
    assert len(ec2.describe_tags(Filters=[{"Name": "resource-id", "Values": [group]}])["Tags"]) == 1
    ec2.delete_tags(Resources=[group], Tags=[{"Key": "team"}])
    assert described() == []


def test_subnet_groups(rds, ec2):
    subnets = [subnet["SubnetId"] for subnet in ec2.describe_subnets()["Subnets"]]
    zones = [zone["ZoneName"] for zone in ec2.describe_availability_zones()["AvailabilityZones"]]
    names = {"DBSubnetGroupName": "Private", "DBSubnetGroupDescription": "test"}
    rds.create_db_subnet_group(**names, SubnetIds=subnets[:2])
    for code, ids in [
        ("InvalidSubnet", ["subnet-1"]),
        ("DBSubnetGroupDoesNotCoverEnoughAZs", subnets[:1]),
        ("DBSubnetGroupAlreadyExists", subnets),
    ]:
        with refused(code):
            rds.create_db_subnet_group(**names, SubnetIds=ids)
    rds.modify_db_subnet_group(**names, SubnetIds=subnets)
    [found] = rds.describe_db_subnet_groups(DBSubnetGroupName="private")["DBSubnetGroups"]
    assert [subnet["SubnetAvailabilityZone"]["Name"] for subnet in found["Subnets"]] == zones
    rds.delete_db_subnet_group(DBSubnetGroupName="private")
    with refused("DBSubnetGroupNotFoundFault"):
        rds.describe_db_subnet_groups(DBSubnetGroupName="private")


def test_the_certificate_is_the_authority_of_the_directory(borealis, rds):
    [certificate] = rds.describe_certificates()["Certificates"]
    der = ssl.PEM_cert_to_DER_cert((borealis.directory / "tls/ca.crt").read_text())
    assert certificate["Thumbprint"] == hashlib.sha1(der).hexdigest()
    assert (certificate["ValidFrom"].year, certificate["ValidTill"].year) == (1975, 4096)
    with refused("CertificateNotFound"):
        rds.describe_certificates(CertificateIdentifier="rds-ca-rsa2048-g1")
