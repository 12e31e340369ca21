#!/bin/sh
# A test program for the tests of the test runner. Each test does what its name says.
case "$*" in
--list) exec printf '%s: test\n' backup::short backup::long sessions::short sessions::later_versions::short ;;
'--list --ignored') exec echo 'backup::long: test' ;;
esac
echo started >"$BOREALIS_TEST_LOGS/server.log"
case "$1" in
passes) ;;
skips) echo 'test skipped: it needs root' ;;
crashes) echo 'undeclared crash or restart: storage-1.log' ;;
is_late) echo 'this test depends on timing' && exit 101 ;;
needs_idle_machine) [ -z "$BOREALIS_TEST_CONCURRENT" ] || exec "$0" is_late ;;
fails) printf 'failures:\n fails\ntest result: FAILED. 0 passed; 1 failed;\n' && exit 101 ;;
hangs) exec sleep 600 ;;
*) kill -9 $$ ;;
esac
echo 'test result: ok. 1 passed; 0 failed;'
