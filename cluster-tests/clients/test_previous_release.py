"""A program with the stubs of release 0.5.0 makes the calls that have another form now."""

import json
import queue
import tarfile
from pathlib import Path

import grpc
import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from grpc_tools import protoc

from harness import ROOT, TIMEOUT_S, Dev, directory, shared, wait

KEYS = {"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}


class Released:
    """A cluster, and the protos of the release in a pool of their own."""

    def __init__(self):
        place, self.pool = Path(directory()), descriptor_pool.DescriptorPool()
        with tarfile.open(ROOT / "cluster-tests/released/0.5.0/proto.tar.gz") as archive:
            archive.extractall(place, filter="data")
        files = [str(path) for path in (place / "proto").rglob("*.proto")]
        flags = [f"-I{place}/proto", f"--descriptor_set_out={place}/set", "--include_imports"]
        assert protoc.main(["protoc", *flags, *files]) == 0
        for file in descriptor_pb2.FileDescriptorSet.FromString((place / "set").read_bytes()).file:
            self.pool.Add(file)
        self.dev = Dev("--auth", "optional")
        self.master = self.dev.master
        self.server = wait(lambda: self.dev.ebla("server", "list"))[0]["address"]
        self.worker = wait(lambda: self.dev.ebla("worker", "list"))[0]["address"]

    def call(self, address, name, requests, metadata=None):
        """The responses to requests, which are given as dictionaries."""
        method = self.pool.FindMethodByName(f"ebla.v1.{name}")
        request, response = map(message_factory.GetMessageClass, (method.input_type, method.output_type))
        path = "/ebla.v1." + name.replace(".", "/")
        stub = grpc.insecure_channel(address).stream_stream(path, request.SerializeToString, response.FromString)
        return stub((request(**fields) for fields in requests), TIMEOUT_S, metadata)

    def ask(self, address, name, metadata=None, /, **fields):
        return next(self.call(address, name, [fields], metadata))


@pytest.fixture
def old():
    return shared(Released)


def test_each_pipe_carries_its_calls(old):
    old.dev.ebla("table", "create", "piped")
    commit = {"parts": [{"table": "piped", "ops": [{"set": {"key": b"k", "value": b"v"}}]}]}
    assert old.ask(old.server, "TransactionService.Pipe", transactions=[{"commit": commit}]).answers[0].transaction
    get = {"get": {"table": "piped", "key": b"k"}}
    assert old.ask(old.server, "EditService.Edit", calls=[get]).answers[0].get.value == b"v"
    spans = {"request": {"table": "piped", "spans": [{"key": b"k"}]}}
    assert old.ask(old.server, "SpanService.Pipe", spans=[spans]).answers[0].scan.rows[0].value == b"v"


def test_tables_get_their_zone_and_definitions_and_a_drop_keeps_to_its_id(old):
    with pytest.raises(grpc.RpcError, match="has the zone .*mars"):
        old.ask(old.master, "AdminService.CreateTableInZone", table={"name": "far"}, leader_zone="mars")
    protected = {"kind": "table", "name": "protected"}
    table = old.ask(old.master, "DefinitionService.CreateDefinedTable", table={"name": "d"}, definitions=[protected]).table
    for table_id, refusal in (table.id + 1, "no table"), (table.id, "protected"):
        with pytest.raises(grpc.RpcError, match=refusal):
            old.ask(old.master, "AdminService.DropTable", [("ebla-table-id", str(table_id))], name="d")


def test_a_query_keeps_the_types_of_its_parameters(old):
    request = {"sql": "SELECT $1", "params": [{"text": "7"}]}
    assert old.ask(old.worker, "TypedQueryService.QueryTyped", request=request, types=["int8"]).columns[0].type == "bigint"


def test_watches_keep_their_kind(old):
    old.dev.ebla("table", "create", "cells", "--shape", "wide")
    assert old.ask(old.server, "EditService.WatchEdits", dialect="wide", watch={"table": "cells"}).HasField("cover")
    with pytest.raises(grpc.RpcError):
        old.ask(old.server, "EditService.WatchEdits", dialect="files", watch={"table": "cells"})
    with pytest.raises(grpc.RpcError, match="neither `commits`"):
        old.ask(old.worker, "WatchService.WatchCommits", watch={"table": "cells"})
    old.dev.ebla("table", "create", "watched")
    assert old.ask(old.server, "WatchService.WatchCommits", watch={"table": "watched"}).HasField("cover")


def test_a_consumer_rejects_a_message_by_its_offset(old):
    old.dev.ebla("table", "create", "queue", "--shape", "log", "--lanes", "1")
    for value in "ab":
        old.dev.ebla("log", "append", "queue", value, "--topic", "t")
    requests = queue.SimpleQueue()
    responses = (it.consume for it in old.call(old.server, "LogService.ConsumeBatches", iter(requests.get, None)))
    requests.put({"consume": {"join": {"table": "queue", "topic": b"t", "group": b"g"}}})
    batch = next(it for it in responses if it.messages and it.messages[-1].value == b"b")
    second = batch.messages[-1]
    requests.put({"reject": {"lane": second.lane, "turn": batch.turn, "offset": second.offset}})
    assert next(it for it in responses if it.tries).messages[0].value == b"b"
    requests.put(None)
    with pytest.raises(grpc.RpcError, match="send `join`"):
        old.ask(old.server, "LogService.ConsumeBatches", failed={})


def test_a_token_for_jwts_gets_its_provider(old):
    token = {"name": "users", "rights": ["read piped"]}
    created = old.ask(old.master, "AccessService.CreateJwtToken", token=token, issuer="i", audience="a", keys=json.dumps(KEYS))
    assert (created.token.issuer, created.token.audience, len(created.token.jwt_keys)) == ("i", "a", 1)


def test_a_restore_takes_a_list_of_tables_and_a_moment(old):
    url, tables = f"file://{directory()}", ["one", "two"]
    for table in tables:
        old.dev.ebla("table", "create", table)
    schedule = {"url": url, "every_ms": 3_600_000, "full_every_ms": 86_400_000, "keep": 7}
    old.ask(old.master, "StandbyService.SetContinuousSchedule", request={"schedule": schedule})
    wait(lambda: old.ask(old.master, "StandbyService.GetStandby").status.applied_ts)
    request = {"url": url, "table": "one", "new_name": "past"}
    assert old.ask(old.master, "StandbyService.RestoreMoment", request=request).job.backup.timeline
    with pytest.raises(grpc.RpcError, match="has no table three:"):
        old.ask(old.master, "AdminService.RestoreBackup", url=url, table="one,three")
