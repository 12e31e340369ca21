#!/bin/sh
# Cargo compiles each crate a second time for its unit tests, and no profile tells the two apart. Those of the shells wait for
# sockets and processes: to optimise them takes minutes, and saves nothing. The program that all other tests run is optimised.
case "$CARGO_PKG_NAME" in
borealis | compute* | control-plane | node-link | proxy | storage-node)
    case " $* " in
    *" --test "*) exec "$@" -C opt-level=0 ;;
    esac
    ;;
esac
exec "$@"
