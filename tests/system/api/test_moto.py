"""Runs moto's tests of DB clusters against Borealis. `python test_moto.py` only installs them."""

import subprocess
import sys
from pathlib import Path

import pytest

VERSION = "5.2.7"
# Beside the clients, in their virtual environment. Only moto's source package has its tests.
FOLDER = Path(sys.prefix, "moto")
SOURCE = FOLDER / f"moto-{VERSION}"
# moto's tests need freezegun, and its server needs Flask.
EXTRAS = ["freezegun", "flask", "flask-cors"]
FILES = ["rds_clusters", "rds_clusters_with_instances", "db_cluster_param_group", "db_cluster_params"]


def install():
    marker = SOURCE / "-".join(["installed", *EXTRAS])
    if marker.exists():
        return
    pip, moto = [sys.executable, "-m", "pip", "--quiet"], f"moto=={VERSION}"
    subprocess.check_call([*pip, "install", "--no-compile", "--upgrade", "--target", FOLDER / "lib", moto, *EXTRAS])
    subprocess.check_call([*pip, "download", "--no-binary=moto", "--no-deps", "--dest", FOLDER, moto])
    subprocess.check_call(["tar", "-xf", f"{SOURCE}.tar.gz", "-C", FOLDER, f"{SOURCE.name}/tests"])
    marker.touch()


@pytest.mark.long
def test_each_of_motos_tests_passes_or_fails_for_its_listed_reason(monkeypatch):
    install()
    monkeypatch.setenv("PYTHONPATH", f"{Path(__file__).parent}:{FOLDER / 'lib'}")
    monkeypatch.setenv("TEST_SERVER_MODE", "true")
    files = [f"tests/test_rds/test_{name}.py" for name in FILES]
    options = ["-p", "moto_plugin", "-p", "no:cacheprovider", "-q", "--tb=short"]
    subprocess.check_call([sys.executable, "-m", "pytest", *options, *files], cwd=SOURCE)


if __name__ == "__main__":
    install()
