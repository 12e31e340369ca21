#!/bin/sh
# Cargo compiles each crate a second time for its unit tests, and no profile tells tests from what ships. To optimise them takes
# minutes, and most run for less than a second. The libraries and programs that they call stay optimised.
case " $* " in
*" --test "*) ;;
*) exec "$@" ;;
esac
case "$CARGO_PKG_NAME" in
# What these test of shared memory and `unsafe` depends on the optimiser.
page-cache | pg-extension | pg-session) exec "$@" ;;
# These compute for seconds.
oracle | page-store | volume) exec "$@" -C opt-level=1 ;;
*) exec "$@" -C opt-level=0 ;;
esac
