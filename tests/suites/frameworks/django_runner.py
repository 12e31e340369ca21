"""A test runner for Django that runs only the tests that use a database, and records their outcomes."""

import sys
import traceback
import unittest
from typing import Any

import outcomes
from django.test import SimpleTestCase
from django.test.runner import DiscoverRunner


def is_wanted(test: unittest.TestCase) -> bool:
    if isinstance(test, SimpleTestCase):
        # Django refuses queries to a database that the test has not declared.
        return bool(test.databases)
    module = sys.modules[type(test).__module__]
    # The loader represents a module that it could not import by a failing test of its own.
    return module is unittest.loader or hasattr(module, "connection") or hasattr(module, "connections")


def name_of(test: unittest.TestCase) -> str:
    """A subtest counts as its test, because its parameters can contain addresses and times."""
    return getattr(test, "test_case", test).id()


class Result(unittest.TextTestResult):
    def addSuccess(self, test: unittest.TestCase) -> None:
        super().addSuccess(test)
        outcomes.record(test.id(), "passed")

    def addSubTest(self, test: unittest.TestCase, subtest: unittest.TestCase, err: Any) -> None:
        super().addSubTest(test, subtest, err)
        # A test that skips one of its subtests is never reported as a success.
        if err is None:
            outcomes.record(test.id(), "passed")

    def stopTestRun(self) -> None:
        super().stopTestRun()
        for test, reason in self.skipped:
            outcomes.record(name_of(test), "skipped", str(reason))
        for test, detail in self.expectedFailures:
            outcomes.record(name_of(test), "expected_failure", detail)
        for test, detail in self.errors + self.failures:
            outcomes.record(name_of(test), "failed", detail)
        for test in self.unexpectedSuccesses:
            outcomes.record(name_of(test), "failed", "unexpected success")


class Runner(DiscoverRunner):  # type: ignore[misc]  # Django has no type annotations.
    def build_suite(self, *arguments: Any, **options: Any) -> unittest.TestSuite:
        return unittest.TestSuite(test for test in super().build_suite(*arguments, **options) if is_wanted(test))

    def get_resultclass(self) -> type[Result]:
        return Result

    def teardown_databases(self, *arguments: Any, **options: Any) -> None:
        try:
            super().teardown_databases(*arguments, **options)
        except Exception:
            outcomes.record("teardown_databases", "failed", traceback.format_exc())

    def run_tests(self, *arguments: Any, **options: Any) -> int:
        failures_count: int = super().run_tests(*arguments, **options)
        outcomes.write()
        return failures_count
