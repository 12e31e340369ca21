"""Global clusters through boto3 and the console. Two installations in a new network namespace are the regions."""

import shlex

import pytest
from console import Console, chromium
from installation import Installation, checked, loopback_network, refused, until
from playwright.sync_api import expect

pytestmark = pytest.mark.long

HOME, AWAY = "192.0.2.1", "192.0.2.2"
ENGINE = "aurora-postgresql"
PASSWORD = "global-password"
WORLD = {"GlobalClusterIdentifier": "world"}
TAGS = [{"Key": "team", "Value": "shop"}]


@pytest.fixture(scope="module")
def regions():
    """Two regions that share the global database `main` until the console's test. The second one is named eu."""
    options = ["--readers", 0, "--allow", "192.0.2.0/24", "--listen"]
    with loopback_network(HOME, AWAY), Installation.running(*options, HOME) as home:
        _, *join = shlex.split(home.json("global", "invite", "eu")["command"])
        with Installation.running(*options, AWAY, "--gateway-port", 5580, command=join) as away:
            yield home, away


def described(rds, name="world"):
    [found] = rds.describe_global_clusters(GlobalClusterIdentifier=name)["GlobalClusters"]
    return found


def roles(description):
    return {member["DBClusterArn"]: member["IsWriter"] for member in description["GlobalClusterMembers"]}


def cluster(rds, name):
    return rds.describe_db_clusters(DBClusterIdentifier=name)["DBClusters"][0]


def instances(rds, name):
    return {one["DBInstanceIdentifier"]: one["IsClusterWriter"] for one in cluster(rds, name)["DBClusterMembers"]}


def wait_until_connected(rds):
    def is_connected():
        return described(rds)["GlobalClusterMembers"][-1].get("SynchronizationStatus") == "connected"

    until("the secondary streams", is_connected)


def add_instance(region, name):
    """Returns a function that runs SQL on the new instance, as the master user."""
    rds, instance = region.client("rds"), {"DBInstanceIdentifier": f"{name}-1"}
    rds.create_db_instance(**instance, DBClusterIdentifier=name, Engine=ENGINE, DBInstanceClass="db.t4g.medium")
    region.wait("db_instance_available", **instance)
    endpoint = rds.describe_db_instances(**instance)["DBInstances"][0]["Endpoint"]
    url = f"postgresql://app:{PASSWORD}@{endpoint['Address']}:{endpoint['Port']}/app"
    return lambda statement: checked(["psql", "-XAtq", "-c", statement, url]).strip()


def test_an_empty_global_cluster_is_renamed_protected_and_deleted(regions):
    rds = regions[0].client("rds")
    draft, final = ({"GlobalClusterIdentifier": name} for name in ("draft", "final"))
    rds.create_global_cluster(**draft, Engine=ENGINE, DeletionProtection=True, Tags=TAGS)
    with refused("GlobalClusterAlreadyExistsFault"):
        rds.modify_global_cluster(**draft, NewGlobalClusterIdentifier="main")
    renamed = rds.modify_global_cluster(**draft, NewGlobalClusterIdentifier="final")["GlobalCluster"]
    assert rds.list_tags_for_resource(ResourceName=renamed["GlobalClusterArn"])["TagList"] == TAGS
    with refused("InvalidParameterCombination", "has the engine"):
        rds.create_db_cluster(**final, DBClusterIdentifier="other", Engine="aurora-mysql")
    with refused("InvalidParameterCombination", "protected"):
        rds.delete_global_cluster(**final)
    rds.modify_global_cluster(**final, DeletionProtection=False)
    rds.delete_global_cluster(**final)
    for gone in (draft, final):
        with refused("GlobalClusterNotFoundFault"):
            rds.describe_global_clusters(**gone)


def test_a_limited_key_neither_sees_nor_joins_another_clusters_global_database(regions):
    with regions[1].key("limited", "--clusters", "mine") as client:
        assert client("rds").describe_global_clusters()["GlobalClusters"] == []
        with refused("AccessDenied", "GlobalClusterIdentifier"):
            client("rds").create_db_cluster(DBClusterIdentifier="mine", Engine=ENGINE, GlobalClusterIdentifier="main")


def test_the_lag_has_a_history(regions):
    lags = {"AuroraGlobalDBReplicationLag", "AuroraGlobalDBRPOLag", "UnreachableRegions", "RPOExceeded"}
    of_secondary = {"AuroraGlobalDBProgressLag", "AuroraGlobalDBDataTransferBytes", "AuroraGlobalDBReplicatedWriteIO"}

    def sampled(region):
        return {name for name in lags | of_secondary if region.json("metrics", name)["series"][0]["values"]}

    until("both regions have samples", lambda: list(map(sampled, regions)) == [lags, lags | of_secondary])


def test_the_console_switches_over_fails_over_and_removes(regions):
    home, away = regions
    own = home.json("global")["region"]
    with chromium() as browser:
        console = Console(browser, home)
        console.sign_in()
        console.visit("clusters/main/regions")
        streaming = console.card("Global database").get_by_role("row").filter(has_text="Streaming")
        console.act("Set RPO", {"Seconds": "600"}, shows="only secondary")
        assert home.json("global")["rpo_seconds"] == 600
        expect(streaming).to_contain_text("eu")
        console.act("Switch over to eu", shows="No commit is lost")
        assert away.json("global")["primary"] == "eu"
        expect(streaming).to_contain_text(own)
        console.act(f"Fail over to {own}", {"to confirm": own}, shows="reachable and writing")
        expect(streaming).to_contain_text("eu")
        console.act("Remove eu", {"to confirm": "eu"}, shows="cannot rejoin")
        until("eu is standalone", lambda: away.json("global") is None)
        assert console.errors == []


def create_world(home, away):
    """Creates the global cluster, the primary `shop` and the secondary `shop-eu`. Returns the members' ARNs."""
    us, eu, group = home.client("rds"), away.client("rds"), {"DBClusterParameterGroupName": "rpo"}
    us.create_db_cluster_parameter_group(**group, DBParameterGroupFamily=f"{ENGINE}15", Description="RPO")
    rpo = {"ParameterName": "rds.global_db_rpo", "ApplyMethod": "immediate"}
    with refused("InvalidParameterValue", "rds.global_db_rpo"):
        us.modify_db_cluster_parameter_group(**group, Parameters=[rpo | {"ParameterValue": "soon"}])
    us.modify_db_cluster_parameter_group(**group, Parameters=[rpo | {"ParameterValue": "900"}])
    us.create_global_cluster(**WORLD, Engine=ENGINE, DatabaseName="app", DeletionProtection=True, Tags=TAGS)
    member = {**WORLD, "Engine": ENGINE, "MasterUsername": "app"}
    us.create_db_cluster(**member, **group, DBClusterIdentifier="shop", MasterUserPassword=PASSWORD)
    home.wait("db_cluster_available", DBClusterIdentifier="shop")
    with refused("InvalidParameterCombination", "passwords of the primary"):
        eu.create_db_cluster(**member, DBClusterIdentifier="shop-eu", MasterUserPassword=PASSWORD)
    eu.create_db_cluster(**member, DBClusterIdentifier="shop-eu")
    away.wait("db_cluster_available", DBClusterIdentifier="shop-eu")
    wait_until_connected(us)
    assert instances(us, "shop") == instances(eu, "shop-eu") == {}
    assert away.json("global", "--cluster", "shop-eu")["rpo_seconds"] == 900
    assert (described(us)["TagList"], described(eu)["DeletionProtection"]) == (TAGS, True)
    return cluster(us, "shop")["DBClusterArn"], cluster(eu, "shop-eu")["DBClusterArn"]


def test_a_global_cluster_is_filled_switched_over_and_taken_apart(regions):
    home, away = regions
    us, eu = home.client("rds"), away.client("rds")
    first, second = create_world(home, away)
    assert ":eu:" in second
    assert roles(described(us)) == roles(described(eu)) == {first: True, second: False}
    assert cluster(eu, "shop-eu")["ReplicationSourceIdentifier"] == first
    [filtered] = us.describe_global_clusters(Filters=[{"Name": "db-cluster-id", "Values": [second]}])["GlobalClusters"]
    assert filtered["GlobalClusterIdentifier"] == cluster(us, "shop")["GlobalClusterIdentifier"] == "world"
    write, read = add_instance(home, "shop"), add_instance(away, "shop-eu")
    write("CREATE TABLE orders ()")
    until("the reader has the table", lambda: read("SELECT to_regclass('orders'), pg_is_in_recovery()") == "orders|t")
    for action in (eu.stop_db_cluster, eu.delete_db_cluster, eu.failover_db_cluster):
        with refused("InvalidDBClusterStateFault"):
            action(DBClusterIdentifier="shop-eu")

    switched = us.switchover_global_cluster(**WORLD, TargetDbClusterIdentifier=second)["GlobalCluster"]
    assert roles(switched) == {first: False, second: True}
    assert instances(eu, "shop-eu") == {"shop-eu-1": False, "shop-eu-instance-1": True}
    wait_until_connected(us)
    us.failover_global_cluster(**WORLD, TargetDbClusterIdentifier=first, AllowDataLoss=True)
    wait_until_connected(us)
    assert (instances(us, "shop"), instances(eu, "shop-eu")) == ({"shop-1": True}, {"shop-eu-1": False})

    assert not eu.modify_global_cluster(**WORLD, DeletionProtection=False)["GlobalCluster"]["DeletionProtection"]
    with refused("InvalidGlobalClusterStateFault", "is not empty"):
        us.delete_global_cluster(**WORLD)
    with refused("InvalidGlobalClusterStateFault", "is the primary"):
        us.remove_from_global_cluster(**WORLD, DbClusterIdentifier=first)
    eu.delete_db_instance(DBInstanceIdentifier="shop-eu-1")
    away.wait("db_instance_deleted", DBInstanceIdentifier="shop-eu-1")
    assert roles(eu.remove_from_global_cluster(**WORLD, DbClusterIdentifier=second)["GlobalCluster"]) == {first: True}
    eu.delete_db_cluster(DBClusterIdentifier="shop-eu", SkipFinalSnapshot=True)
    away.wait("db_cluster_deleted", DBClusterIdentifier="shop-eu")
    assert roles(us.remove_from_global_cluster(**WORLD, DbClusterIdentifier=first)["GlobalCluster"]) == {}
    us.delete_global_cluster(**WORLD)

    us.create_global_cluster(**WORLD, SourceDBClusterIdentifier=first)
    until("the source is the primary", lambda: described(us)["Status"] == "available")
    us.modify_global_cluster(**WORLD, NewGlobalClusterIdentifier="earth")
    assert roles(described(us, "earth")) == {first: True}
