"""Collects the outcome of each test, and writes all of them to the file that the runner reads."""

import json
import os
from pathlib import Path
from typing import Literal, get_args

# A test with several phases or subtests gets the outcome that comes last in this list.
Outcome = Literal["skipped", "passed", "expected_failure", "failed"]
RANKS = get_args(Outcome)

_tests: dict[str, tuple[Outcome, str]] = {}


def record(test: str, outcome: Outcome, detail: str = "") -> None:
    """The detail is the traceback of a failure, or the reason for a skip."""
    if test not in _tests or RANKS.index(_tests[test][0]) < RANKS.index(outcome):
        _tests[test] = (outcome, detail)


def write() -> None:
    """The file also tells the runner that the tests have run to their end."""
    tests = {test: {"outcome": outcome, "detail": detail} for test, (outcome, detail) in _tests.items()}
    # A traceback can contain unpaired surrogates, which are not valid in JSON.
    text = json.dumps(tests, ensure_ascii=False)
    Path(os.environ["FRAMEWORKS_OUTCOMES"]).write_text(text, encoding="utf-8", errors="replace")
