"""Real processes for the tests of the S3 port, and clients that reach only them."""

import atexit
import functools
import http.client
import itertools
import json
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
import unittest
from pathlib import Path
from urllib.parse import urlsplit

import boto3
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

EBLA = os.environ["EBLA_BIN"]
MIB = 1 << 20
ORIGIN = "https://app.example"
SIGNER = SigV4Auth(Credentials("ebla", "ebla"), "s3", "us-east-1")

# boto3 must not find the developer's account, a proxy, or a metadata service.
for variable in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
    del os.environ[variable]
os.environ.update(AWS_EC2_METADATA_DISABLED="true", AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull)


def free_addresses(count):
    listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    addresses = [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]
    for listener in listeners:
        listener.close()
    return addresses


def wait(is_done):
    deadline = time.monotonic() + 60
    while True:
        try:
            assert is_done()
            return
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def code(call, **arguments):
    """The error code of a call, or None."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def send(method, url, body=None, headers=None):
    """A request as it is given. The response has its `data`, and the `error` code in that."""
    address = urlsplit(url).netloc
    connection = http.client.HTTPConnection(address, timeout=30)
    connection.request(method, url.split(address, 1)[1], body, dict(headers or {}))
    response = connection.getresponse()
    response.data = response.read()
    response.error = b"".join(re.findall(b"<Code>(.*?)</Code>", response.data)).decode() or None
    connection.close()
    return response


class Processes:
    flags, ca = (), None

    def __init__(self):
        self.place = tempfile.mkdtemp()
        atexit.register(shutil.rmtree, self.place)
        self.master, self.port, *self.others = free_addresses(6)
        self.url = f"http://{self.port}"

    def start(self, role, address, *flags):
        command = [EBLA, role, "--listen", address, "--data-dir", f"{self.place}/{address}", *flags]
        with open(f"{self.place}/{address}.log", "ab") as log:
            process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log)
        atexit.register(process.wait)
        atexit.register(process.kill)
        return process

    def run(self, *arguments, **options):
        command = [EBLA, "--endpoints", self.master, *self.flags, *arguments]
        done = subprocess.run(command, check=False, capture_output=True, **options)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def ebla(self, *arguments, **options):
        return json.loads(self.run("-o", "json", *arguments, **options))

    def client(self, key="ebla", secret="ebla", **options):
        config = Config(**{"retries": {"total_max_attempts": 1}, **options})
        keys = {"aws_access_key_id": key, "aws_secret_access_key": secret}
        return boto3.client("s3", "us-east-1", endpoint_url=self.url, verify=self.ca, config=config, **keys)


class Cluster(Processes):
    """A master, three tablet servers, and a worker with the port."""

    def __init__(self):
        super().__init__()
        self.start("master", self.master, "--id", "1", "--peers", f"1={self.master}")
        self.servers = {address: self.start_server(address) for address in self.others[1:]}
        wait(lambda: len(self.ebla("server", "list")) == 3)
        [self.web] = free_addresses(1)
        ports = "--s3", self.port, "--s3-domains", "s3.example,s3.localhost", "--http", self.web
        self.start("worker", self.others[0], "--masters", self.master, *ports, "--http-origins", ORIGIN)
        wait(lambda: send("GET", f"{self.url}/"))

    def start_server(self, address):
        return self.start("tabletserver", address, "--masters", self.master, "--memory", "256MiB")


class Secure(Processes):
    """`ebla dev` with TLS, tokens and a master key."""

    def __init__(self):
        super().__init__()
        Path(self.place, "key").write_text("ab" * 32)
        flags = ["--secure", "--servers", "1", "--s3", self.port, "--key-file", f"{self.place}/key"]
        self.start("dev", self.master, "--http", self.others[0], *flags).stdout.readline()
        self.url, self.ca = f"https://{self.port}", f"{self.place}/{self.master}/certificates/ca.crt"
        self.flags = ["--tls-ca", self.ca, "--token-file", f"{self.place}/{self.master}/admin.token"]


shared = functools.cache(Cluster)
names = (f"bucket-{number}" for number in itertools.count())


class InBucket:
    """The calls of a client, with a default for `Bucket`."""

    def __init__(self, client, bucket):
        self.client, self.bucket = client, bucket

    def __getattr__(self, name):
        return functools.partial(getattr(self.client, name), Bucket=self.bucket)

    def read(self, key, **options):
        return self.get_object(Key=key, **options)["Body"].read()

    def pages(self, call, size, **options):
        paginator = self.client.get_paginator(call)
        return paginator.paginate(Bucket=self.bucket, PaginationConfig={"PageSize": size}, **options)


class Case(unittest.TestCase):
    """Each test has a bucket of its own."""

    def setUp(self):
        self.cluster, self.bucket = shared(), next(names)
        self.s3 = InBucket(self.cluster.client(), self.bucket)
        self.s3.create_bucket()

    def signed(self, method, key, headers=None):
        headers = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD", **(headers or {})}
        request = AWSRequest(method, f"{self.cluster.url}/{self.bucket}/{key}", headers)
        SIGNER.add_auth(request)
        return request

    def raw(self, method, key, body=None, headers=None):
        request = self.signed(method, key, headers)
        return send(method, request.url, body, request.headers)
