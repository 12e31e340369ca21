"""MySQL 8.4 through the API. It passes the tests of the other engines, and those of what it does in its own way."""

import os
from unittest import mock

import pytest
import test_console
import test_data
import test_iam
import test_insights
from console import Console, chromium
from installation import Installation, refused, until
from playwright.sync_api import expect
from test_master_users import Master

pytestmark = pytest.mark.long
ENGINE = "aurora-mysql"
NAME = {"DBClusterIdentifier": "my"}


@pytest.fixture(scope="module")
def borealis():
    """A directory with TLS, in which `aurora-mysql` means MySQL. It allows no remote network."""
    programs = os.environ.get("BOREALIS_TEST_MYSQL_BIN") or pytest.skip("MySQL 8.4 is not installed")
    with (
        mock.patch.dict(os.environ, BOREALIS_MYSQLD=f"{programs}/mysqld"),
        Installation.running("--listen", "0.0.0.0", "--advertise", "db", "--readers", 0) as installation,
    ):
        installation.run("config", "set", "mysql-server", "mysql")
        yield installation


@pytest.fixture(scope="module")
def cluster(borealis):
    rds = borealis.client("rds")
    login = {"MasterUsername": "owner", "ManageMasterUserPassword": True}
    with refused("InvalidParameterCombination", "8.4"):
        rds.create_db_cluster(**NAME, Engine=ENGINE, EngineVersion="8.0.mysql_aurora.3.08.0", **login)
    options = {"DatabaseName": "app", "EnableHttpEndpoint": True, "EnableIAMDatabaseAuthentication": True}
    rds.create_db_cluster(**NAME, Engine=ENGINE, **login, **options)
    for instance in ["my-1", "my-2"]:
        rds.create_db_instance(**NAME, DBInstanceIdentifier=instance, Engine=ENGINE, DBInstanceClass="db.t4g.medium")
        borealis.wait("db_instance_available", DBInstanceIdentifier=instance)
    described = rds.describe_db_clusters(**NAME)["DBClusters"][0]
    assert described["EngineVersion"].startswith("8.4.")
    return described | {"Endpoint": "127.0.0.1"}


@pytest.fixture
def database(borealis, cluster):
    database = test_data.Database.of(borealis, cluster)
    database.run("CREATE TABLE items (id serial, name varchar(80) UNIQUE, price decimal(8, 2), is_sold boolean)")
    yield database
    database.run("DROP TABLE items")


def test_parameters_stay_values(borealis, cluster, database):
    test_data.test_parameters_stay_values(borealis, cluster, database)


def test_results_have_the_requested_form(database):
    test_data.test_results_have_the_requested_form(database)


def test_transactions_are_isolated_until_they_end(database):
    test_data.test_transactions_are_isolated_until_they_end(database)


def test_a_batch_is_atomic(cluster, database):
    test_data.test_a_batch_is_atomic(cluster, database)


def test_the_victim_of_a_deadlock_cannot_commit(cluster, database):
    test_data.test_the_victim_of_a_deadlock_cannot_commit(cluster, database)


def test_types_and_procedures(borealis, cluster):
    test_data.test_the_types_and_procedures_of_mariadb(borealis, cluster)


def test_insights_show_row_locks(borealis, cluster):
    test_insights.test_mariadb_shows_row_locks_and_redo_without_logging_its_samples(borealis, cluster)


def test_the_console_shows_every_page_and_runs_sql(borealis, cluster):
    with chromium() as browser:
        console = Console(browser, borealis)
        console.sign_in()
        for tab in test_console.TABS:
            console.visit(f"clusters/my/{tab}")
            assert console.page.get_by_role("alert").filter(has_text="Error:").all_inner_texts() == [], tab
        console.visit("clusters/my/sql")
        test_console.run_sql(console, "SELECT @@collation_server")
        expect(console.card("Result 1")).to_contain_text("utf8mb4_0900_ai_ci")
        assert console.errors == []


def test_tokens_are_passwords(borealis, cluster):
    database = test_iam.MariaDb(borealis)
    Master(borealis, cluster).run("CREATE USER app IDENTIFIED WITH AWSAuthenticationPlugin AS 'RDS'")
    with borealis.key("deploy", "--connect", "app") as client:
        test_iam.test_the_token_of_aws_cli_is_a_password(borealis, database, client("rds"))
        test_iam.test_bad_tokens_are_refused_with_the_reason_in_the_audit_log_only(borealis, database, client("rds"))


def test_a_parameter_group_changes_the_running_server(borealis, cluster):
    rds, group = borealis.client("rds"), {"DBClusterParameterGroupName": "tuned"}
    rds.create_db_cluster_parameter_group(**group, DBParameterGroupFamily="aurora-mysql8.4", Description="tuned")
    change = {"ParameterName": "sort_buffer_size", "ParameterValue": "1048576", "ApplyMethod": "immediate"}
    rds.modify_db_cluster(**NAME, **group, ApplyImmediately=True)
    borealis.wait("db_cluster_available", **NAME)
    rds.modify_db_cluster_parameter_group(**group, Parameters=[change])
    until("the parameter applies", lambda: Master(borealis, cluster).run("SELECT @@sort_buffer_size") == "1048576")


def test_a_master_user_has_no_way_to_the_host(borealis, cluster):
    master = Master(borealis, cluster)
    master.run("""
        CREATE DATABASE own; USE own; CREATE TABLE t (n int); CREATE PROCEDURE p() DELETE FROM mysql.db;
        CREATE EVENT e ON SCHEDULE EVERY 1 DAY DO DO 1; CREATE USER member IDENTIFIED BY 'first';
        GRANT ALL ON own.* TO member; GRANT DELETE ON *.* TO member; CREATE ROLE team; GRANT team TO member;
        CALL mysql.rds_set_configuration('binlog retention hours', 48); CALL mysql.rds_rotate_slow_log""")
    assert master.run("CALL mysql.rds_show_configuration").startswith("binlog retention hours\t48")
    assert master.is_denied("DELETE FROM mysql.db", user="member", password="first")
    assert master.run("SELECT LOAD_FILE(concat(@@datadir, 'auto.cnf')) IS NULL") == "1"
    master.as_administrator("CREATE USER loader; GRANT FILE ON *.* TO loader")
    accounts = master.run("TABLE mysql.user; TABLE mysql.role_edges")
    forbidden = [
        "SELECT 1 INTO OUTFILE 'written'",
        "SET GLOBAL general_log_file = 'written'",
        "INSTALL PLUGIN absent SONAME 'absent.so'",
        "INSTALL COMPONENT 'file://absent'",
        "CREATE FUNCTION f RETURNS STRING SONAME 'absent.so'",
        "GRANT FILE ON *.* TO member",
        "GRANT admin TO owner",
        "GRANT `borealis.sys`@localhost TO owner",
        "GRANT INSERT ON mysql.* TO member",
        "GRANT INSERT ON mysql.user TO member",
        "CALL own.p()",
        "RENAME TABLE own.t TO mysql.t",
        "DROP TABLE mysql.reserved_account_admin",
        "DROP PROCEDURE mysql.rds_kill",
        "DROP DATABASE sys",
        "CREATE DEFINER = admin PROCEDURE own.q() DO 1",
        "ALTER USER admin IDENTIFIED BY 'taken'",
        "SET PASSWORD FOR admin = 'taken'",
        "RENAME USER admin TO taken",
        "DROP USER admin",
        "CALL mysql.rds_set_external_source('127.0.0.1', 1, 'u', 'p', 'f', 4, 0)",
    ]
    assert [one for one in forbidden if not master.is_denied(one)] == []
    assert master.run("TABLE mysql.user; TABLE mysql.role_edges") == accounts

    master.rotate()
    borealis.run("kill", "writer", "--cluster", "my")
    assert master.run("SELECT 1") == master.run("SELECT 1", password=master.stored()) == "1"
    assert master.is_denied("DELETE FROM mysql.db")
