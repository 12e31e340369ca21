"""Terraform with the unmodified AWS provider manages the example, and the common module, through their whole lives."""

import json
import os
import shutil
from pathlib import Path

import pytest
from installation import TOOLS, TOOLS_PATH, Installation, checked, refused, until
from test_addresses import as_master

EXAMPLE = Path(__file__).parents[3] / "examples/aws/terraform"
NAME = "terraform"


@pytest.fixture
def borealis():
    """The module encrypts its clusters, which affects the directory."""
    with Installation.running() as installation:
        yield installation


@pytest.fixture
def terraform(borealis, tmp_path):
    """Runs Terraform in an empty folder. It has no registry, and no address other than that of the API."""
    program = shutil.which("terraform", path=TOOLS_PATH) or shutil.which("tofu")
    mirror = os.environ.get("BOREALIS_TERRAFORM_MIRROR", TOOLS / "terraform/plugins")
    if not (program and os.path.isdir(mirror)):
        pytest.skip(f"{EXAMPLE}/README.md says what this test needs")
    settings = tmp_path / "terraformrc"
    settings.write_text(f'provider_installation {{\n filesystem_mirror {{ path = "{mirror}" }}\n}}\n')
    environment = borealis.environment | {
        "AWS_MAX_ATTEMPTS": "2",
        "CHECKPOINT_DISABLE": "1",
        "TF_CLI_CONFIG_FILE": str(settings),
        "TF_CLI_ARGS": "-no-color",
        "TF_INPUT": "0",
        "TF_VAR_api_url": borealis.url,
        "TF_VAR_name": NAME,
    }
    return lambda *arguments: checked([program, *arguments], cwd=tmp_path, env=environment)


@pytest.mark.long
def test_apply_plan_change_and_destroy(borealis, terraform, tmp_path):
    for file in EXAMPLE.glob("*.tf"):
        shutil.copy(file, tmp_path)
    terraform("init")
    terraform("apply", "-auto-approve")
    outputs = {name: output["value"] for name, output in json.loads(terraform("output", "-json")).items()}

    def sql(endpoint, statement, cluster=outputs):
        secret = borealis.client("secretsmanager").get_secret_value(SecretId=cluster["secret_arn"])
        login = borealis.environment | {"PGPASSWORD": json.loads(secret["SecretString"])["password"]}
        url = f"postgres://app@{cluster[endpoint]}:{cluster['port']}/app"
        return checked(["psql", "-XAtq", "-c", statement, url], env=login).strip()

    def allowed():
        return borealis.json("config", "get", "endpoint-allow", "--cluster", NAME)["value"]

    sql("endpoint", "CREATE TABLE orders AS SELECT 7 AS id")
    for endpoint in ("reader_endpoint", "reports_endpoint"):
        assert sql(endpoint, "SELECT pg_is_in_recovery(), current_setting('work_mem')") == "t|8MB"
    assert allowed() == ["192.0.2.0/24"]
    is_reader = "SELECT pg_is_in_recovery()"
    assert sql("endpoint", is_reader, outputs["proxy"]) == "f"
    until("autoscaling has added a reader", lambda: sql("reader_endpoint", is_reader, outputs["proxy"]) == "t")
    plans = [terraform("plan")]

    memory = sql("endpoint", "SHOW effective_cache_size")
    changes = [
        "-var=team=finance",
        "-var=client_network=198.51.100.0/24",
        "-var=instance_class=db.t4g.large",
        "-var=work_mem_kb=16384",
        "-var=backup_retention_days=3",
        "-var=min_capacity=0.5",
    ]
    assert "0 added, 13 changed, 0 destroyed" in terraform("apply", "-auto-approve", *changes)
    until("the parameter is applied", lambda: sql("endpoint", "SHOW work_mem") == "16MB")
    assert sql("endpoint", "SHOW effective_cache_size") != memory
    assert sql("reader_endpoint", "TABLE orders") == "7"
    assert allowed() == ["198.51.100.0/24"]
    plans.append(terraform("plan", *changes))

    assert "16 destroyed" in terraform("destroy", "-auto-approve", *changes)
    with refused("DBClusterNotFoundFault"):
        borealis.client("rds").describe_db_clusters(DBClusterIdentifier=NAME)
    for plan in plans:
        assert "No changes." in plan, plan


@pytest.mark.long
def test_the_unmodified_module_for_aurora(borealis, terraform, tmp_path):
    if not (module := os.environ.get("BOREALIS_TERRAFORM_MODULE")):
        pytest.skip("BOREALIS_TERRAFORM_MODULE names no checkout of terraform-aws-modules/terraform-aws-rds-aurora")
    shutil.copytree(module, tmp_path / "module")
    shutil.copy(Path(__file__).with_name("module.tf"), tmp_path)
    terraform("init")
    terraform("apply", "-auto-approve")
    arns = json.loads(terraform("output", "-json", "arns"))
    assert all(":eu-west-1:" in arn for arn in arns), arns
    for name in ["orders", "serverless", "autoscaling"]:
        [cluster] = borealis.client("rds").describe_db_clusters(DBClusterIdentifier=name)["DBClusters"]
        assert cluster["Port"] == 5432
        assert as_master(borealis, cluster, "SELECT aurora_db_instance_identifier()").startswith(f"{name}-")
    assert borealis.psql("orders", "SHOW log_min_duration_statement") == "4s"
    assert borealis.json("alarm", "describe", "orders-latency")["definition"]["condition"]["threshold"] == 4
    plans = [terraform("plan")]
    assert " 0 destroyed" in terraform("apply", "-auto-approve", "-var=seconds=2")
    until("the parameter is applied", lambda: borealis.psql("orders", "SHOW log_min_duration_statement") == "2s")
    plans.append(terraform("plan", "-var=seconds=2"))
    terraform("destroy", "-auto-approve", "-var=seconds=2")
    assert [cluster["name"] for cluster in borealis.json("cluster", "list")] == ["main"]
    for plan in plans:
        assert "No changes." in plan, plan
