"""The examples for aws-cli and boto3 run as they are."""

import os
import sys
from pathlib import Path

import pytest
from installation import checked

pytestmark = pytest.mark.long
EXAMPLES = Path(__file__).parents[3] / "examples/aws"


def test_the_aws_cli_example_recovers_a_table(borealis):
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    output = checked([EXAMPLES / "cli/snapshot-and-restore.sh"], env=borealis.environment | {"PATH": path})
    assert "1000 orders were recovered" in output
    for name in ["example-cli", "example-cli-restored"]:
        borealis.wait("db_cluster_deleted", DBClusterIdentifier=name)


def test_the_boto3_example_changes_only_its_clone(borealis):
    output = checked([sys.executable, EXAMPLES / "boto3/clone_for_testing.py"], env=borealis.environment)
    assert output.splitlines() == ["example-boto3-clone has 10 orders", "example-boto3 has 1000 orders"]
