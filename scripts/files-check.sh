#!/bin/sh
# Runs the commands, modules and HTTP routes of files against real processes. Arguments go to unittest.
exec sh "$(dirname "$0")/unittest.sh" files "$@"
