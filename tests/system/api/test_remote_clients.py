"""Security groups and endpoints as remote clients see them, in a new network namespace, which needs root."""

import subprocess

import pytest
from installation import Installation, loopback_network, refused, until
from test_proxies import CREATION

pytestmark = pytest.mark.long

# A local connection to one of these addresses also comes from it.
WRITER, READER, CUSTOM = "192.0.2.1", "192.0.2.2", "192.0.2.3"
PASSWORD = "remote-password"
IS_READER = "SELECT pg_is_in_recovery()"


@pytest.fixture(scope="module")
def namespace():
    with loopback_network(WRITER, READER, CUSTOM):
        yield


@pytest.fixture(scope="module")
def remote(namespace):
    """A directory that listens on all addresses, and allows no network."""
    with Installation.running("--listen", "0.0.0.0", "--advertise", WRITER, "--readers", "0") as installation:
        installation.run("config", "set", "endpoint-addresses", f"{READER},{CUSTOM}")
        restart(installation)
        yield installation


def restart(remote):
    remote.run("down")
    remote.run("up")


def create(remote, name, engine):
    """Creates a cluster with an empty security group. Returns its port, and a rule that would admit the clients."""
    rds = remote.client("rds")
    group = remote.client("ec2").create_security_group(GroupName=name, Description="test")["GroupId"]
    rds.create_db_cluster(
        DBClusterIdentifier=name,
        Engine=engine,
        MasterUsername="app",
        MasterUserPassword=PASSWORD,
        VpcSecurityGroupIds=[group],
    )
    add_instance(remote, name, engine, 1)
    [cluster] = rds.describe_db_clusters(DBClusterIdentifier=name)["DBClusters"]
    assert (cluster["Endpoint"], cluster["ReaderEndpoint"]) == (WRITER, READER)
    return cluster["Port"], {"GroupId": group, "IpProtocol": "-1", "CidrIp": "192.0.2.0/24"}


def add_instance(remote, name, engine, number):
    identifier = {"DBInstanceIdentifier": f"{name}-{number}"}
    remote.client("rds").create_db_instance(
        **identifier, DBClusterIdentifier=name, Engine=engine, DBInstanceClass="db.t4g.medium"
    )
    remote.wait("db_instance_available", **identifier)


def endpoint_of(remote, identifier):
    [instance] = remote.client("rds").describe_db_instances(DBInstanceIdentifier=identifier)["DBInstances"]
    return instance["Endpoint"]["Address"], instance["Endpoint"]["Port"]


def output_of(command):
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout.strip()


def psql(remote, address, port):
    tls = f"sslmode=verify-full&sslrootcert={remote.directory}/tls/ca.crt"
    return ["psql", "-XAtq", f"postgres://app:{PASSWORD}@{address}:{port}/postgres?{tls}"]


def is_reader(remote, address, port):
    """`t`, `f` or an error message."""
    return output_of([*psql(remote, address, port), "-c", IS_READER])


def is_refused(address, port):
    """libpq shows the proxy's reason only without TLS."""
    return "is not allowed" in output_of(["psql", "-wl", f"postgres://{address}:{port}?sslmode=disable"])


def test_rules_admit_and_refuse_clients_without_a_restart(remote):
    ec2, (port, rule) = remote.client("ec2"), create(remote, "guarded", "aurora-postgresql")
    assert is_refused(WRITER, port)
    ec2.authorize_security_group_ingress(**rule)
    until("the client is admitted", lambda: is_reader(remote, WRITER, port) == "f")
    assert is_refused(WRITER, remote.json("endpoint", "list")[0]["port"])
    restart(remote)
    until("the rule holds after a restart", lambda: is_reader(remote, WRITER, port) == "f")
    ec2.revoke_security_group_ingress(**rule)
    for address in [(WRITER, port), (READER, port), endpoint_of(remote, "guarded-1")]:
        until("the client is refused", lambda address=address: is_refused(*address))

    # Without its server the cluster cannot reload its rules, so the change is still pending when the API process dies.
    def status():
        [cluster] = remote.client("rds").describe_db_clusters(DBClusterIdentifier="guarded")["DBClusters"]
        return cluster["VpcSecurityGroups"][0]["Status"]

    remote.run("stop", "writer", "--cluster", "guarded")
    ec2.authorize_security_group_ingress(**rule)
    assert status() == "modifying"
    remote.run("kill", "api")
    remote.run("start", "writer", "--cluster", "guarded")
    remote.read_environment()
    until("the change is complete", lambda: status() == "active")
    assert is_reader(remote, WRITER, port) == "f"


def test_addresses_keep_their_meaning_through_failures(remote):
    rds, (port, rule) = remote.client("rds"), create(remote, "routed", "aurora-postgresql")
    remote.client("ec2").authorize_security_group_ingress(**rule)
    until("the writer stands in for the readers", lambda: is_reader(remote, READER, port) == "f")
    first = endpoint_of(remote, "routed-1")
    remote.run("failover", "--cluster", "routed")
    assert is_reader(remote, *first) == "f"
    add_instance(remote, "routed", "aurora-postgresql", 2)
    second = endpoint_of(remote, "routed-2")
    assert "failed" in is_reader(remote, CUSTOM, port)
    custom = rds.create_db_cluster_endpoint(
        DBClusterIdentifier="routed", DBClusterEndpointIdentifier="reports", EndpointType="READER"
    )
    assert custom["Endpoint"] == CUSTOM
    addresses = [(WRITER, port), (READER, port), ("127.0.2.1", port), (CUSTOM, port), first, second]

    def roles():
        return "".join(is_reader(remote, *address) for address in addresses)

    until("each address has its role", lambda: roles() == "ftttft")
    with subprocess.Popen(
        psql(remote, CUSTOM, port), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as session:

        def ask():
            print(f"{IS_READER};", file=session.stdin, flush=True)
            return session.stdout.readline().strip()

        assert ask() == "t"
        remote.run("kill", "proxy", "--cluster", "routed")
        until("the proxy is back", lambda: roles() == "ftttft")
        until("the session has rejoined", lambda: ask() and remote.json("clients", "--cluster", "routed"))
        remote.run("restart", "--cluster", "routed")
        assert ask() == "t"
    remote.run("failover", "--cluster", "routed")
    until("the instances have changed their roles", lambda: roles() == "fttttf")


def test_rules_apply_to_mysql(remote):
    port, rule = create(remote, "maria", "aurora-mysql")

    def select(address):
        return output_of(
            [
                "mariadb",
                "--no-defaults",
                "--ssl",
                f"-h{address}",
                f"-P{port}",
                "-uapp",
                f"-p{PASSWORD}",
                "-Ne",
                "SELECT 7",
            ]
        )

    assert "is not allowed" in select(WRITER)
    remote.client("ec2").authorize_security_group_ingress(**rule)
    until("the clients are admitted", lambda: select(WRITER) == select(READER) == "7")


def test_the_standard_port_of_a_shared_address_leads_to_no_other_cluster(remote):
    def endpoints():
        return {one["DBClusterIdentifier"]: one["Endpoint"] for one in rds.describe_db_clusters()["DBClusters"]}

    rds, request = remote.client("rds"), {"Engine": "aurora-postgresql", "Port": 5432, "MasterUsername": "app"}
    request["MasterUserPassword"] = PASSWORD
    assert endpoints()["main"] == WRITER
    rds.create_db_cluster(DBClusterIdentifier="standard", **request)
    add_instance(remote, "standard", "aurora-postgresql", 1)
    assert endpoints()["standard"] == WRITER
    assert is_reader(remote, "127.0.0.1", 5432) == "f"
    # The wildcard socket accepts this connection, and closes it.
    assert endpoints()["main"].startswith("127.")
    assert "closed" in is_reader(remote, endpoints()["main"], 5432)
    with refused("InvalidParameterValue", "endpoint-range"):
        rds.create_db_cluster(DBClusterIdentifier="second", **request)
    with refused("InvalidParameterCombination", "endpoint-range"):
        rds.create_db_proxy(**CREATION)
