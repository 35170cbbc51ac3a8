#!/bin/sh
# Runs boto3 against the S3 port of real processes. boto3 lives in a virtual environment in a cache directory. Arguments
# go to unittest, such as `-k links`.
set -eu
cd "$(dirname "$0")/.."

if ! command -v python3 >/dev/null 2>&1; then
    echo "s3-check: SKIPPED, python3 is not installed: the S3 port was NOT tested with a real client" >&2
    exit 0
fi
exec sh scripts/unittest.sh s3 "$@"
