#!/bin/sh
# A test program for the test of the suite's queue: one test passes, one fails, and one kills the program.
case "$1 $2" in
--list*) printf 'passes: test\nfails: test\ndies: test\n\n3 tests, 0 benchmarks\n' ;;
"--exact passes") echo 'test result: ok. 1 passed; 0 failed;' ;;
"--exact fails") printf 'failures:\n fails\ntest result: FAILED. 0 passed; 1 failed;\n' && exit 101 ;;
*) kill -9 $$ ;;
esac
