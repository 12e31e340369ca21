#!/bin/sh
# A test program for the tests of the test runner. Each test does what its name says.
if [ "$1" = --list ]; then
    printf '%s: test\n' backup::passes backup::fails backup::dies backup::skips time::hangs
    exit
fi
echo started >"$BOREALIS_TEST_LOGS/server.log"
case "$2" in
*passes) echo 'test result: ok. 1 passed; 0 failed;' ;;
*skips) printf 'test skipped: it needs root\ntest result: ok. 1 passed; 0 failed;\n' ;;
*fails) printf 'failures:\n fails\ntest result: FAILED. 0 passed; 1 failed;\n' && exit 101 ;;
*hangs) exec sleep 600 ;;
*) kill -9 $$ ;;
esac
