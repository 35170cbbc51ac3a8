#!/bin/sh
# Runs boto3 against the S3 port of real processes. Arguments go to unittest, such as `-k links`.
exec sh "$(dirname "$0")/unittest.sh" s3 "$@"
