#!/bin/sh
# Runs a command with the processor time that nobody else wants. Linux may share that time among sessions first, and each server
# has its own. So the command gets one, too, with the least share; the terminal's signals reach it there only through this script.
setsid sh -c '
    if [ -w /proc/self/autogroup ]; then echo 19 >/proc/self/autogroup; fi
    exec chrt --idle 0 "$@"' sh "$@" &
trap 'kill -s TERM -- -$!' HUP INT TERM
wait $!
