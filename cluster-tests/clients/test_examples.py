"""The examples of the latest release's manual for gRPC and Bigtable. `sdk/test_python.py` runs those of the package."""

import subprocess
import sys

from harness import ROOT, Dev, directory, free_addresses, shared
from harness.examples import EXAMPLES, run_example


def stubs():
    """A directory with the stubs that the manual's command generates."""
    place, protos = directory(), ROOT / "proto/proto"
    protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I", protos, "--python_out=.", "--grpc_python_out=."]
    subprocess.run([*protoc, *protos.glob("ebla/v1/*.proto")], cwd=place, check=True)
    return place


def start(*flags):
    """A cluster with the table `towns`, and the address of its worker."""
    [worker] = free_addresses(1)
    dev = Dev("--worker-port", worker.rpartition(":")[2], *flags)
    dev.ebla("table", "create", "towns")
    return dev, worker


def test_every_example_has_a_test():
    others = {name for name in EXAMPLES if not name.startswith(("python_", "readme_"))}
    assert others == {"client_1", "client_2", "client_3", "bigtable_1"}


def test_grpc_writes_and_reads_a_row_and_a_large_one_in_parts():
    _, worker = start()
    enlarge = """
large = bytes(range(256)) * 20_000
stub.Write(kv.WriteRequest(table="towns", ops=[kv.WriteOp(set=kv.SetOp(key=key, value=large))]))
"""
    program = EXAMPLES["client_1"] + enlarge + EXAMPLES["client_3"] + "print(value == large)"
    assert run_example(program, {"127.0.0.1:7430": worker}, shared(stubs)) == ["b'3500 BC'", "True"]


def test_grpc_with_tls_and_a_token():
    dev, worker = start("--secure")
    first = EXAMPLES["client_1"].replace('grpc.insecure_channel("127.0.0.1:7430")', "channel")
    program = f"import grpc\nsecret = {dev.token_file.read_text().strip()!r}\n{EXAMPLES['client_2']}{first}"
    places = {"w1.example.net:7430": worker, "/etc/ebla/ca.crt": dev.ca}
    assert run_example(program, places, shared(stubs)) == ["b'3500 BC'"]


def test_bigtable():
    dev = Dev()
    dev.ebla("table", "create", "shop.users", "--shape", "wide")
    dev.ebla("family", "create", "shop.users", "info")
    # With this variable the client is anonymous, and calls nothing but this address.
    assert run_example(EXAMPLES["bigtable_1"], {}, BIGTABLE_EMULATOR_HOST=dev.bigtable) == ["b'Uruk'"]
