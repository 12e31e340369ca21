"""A plugin of pytest that records the outcomes of SQLAlchemy's tests."""

import outcomes
import pytest


def pytest_collectreport(report: pytest.CollectReport) -> None:
    if report.failed:
        outcomes.record(report.nodeid, "failed", report.longreprtext)


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if report.failed:
        outcomes.record(report.nodeid, "failed", report.longreprtext)
    elif report.skipped:
        outcome: outcomes.Outcome = "expected_failure" if hasattr(report, "wasxfail") else "skipped"
        outcomes.record(report.nodeid, outcome, report.longreprtext)
    elif report.when == "call":
        outcomes.record(report.nodeid, "passed")


def pytest_sessionfinish(exitstatus: int) -> None:
    if exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.NO_TESTS_COLLECTED):
        outcomes.write()
