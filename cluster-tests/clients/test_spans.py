"""Reads of spans in `KvService.Pipe`, as a client of another language sees them."""

import grpc
import pytest

from harness import TIMEOUT_S, Dev, wait
from harness.stubs import module


@pytest.fixture(scope="module")
def read():
    dev = Dev()
    dev.ebla("table", "create", "t", "--split-at", "m")
    for key in "abcdx":
        dev.ebla("set", "t", key, key * (100_000 if key == "d" else 1))
    messages, stubs = module("kv_pb2"), module("kv_pb2_grpc")
    stub = stubs.KvServiceStub(grpc.insecure_channel(wait(lambda: dev.ebla("server", "list")[0]["address"])))

    def call(*spans, table="t", message_bytes_max=0, **options):
        spans = [dict(zip(["key", "to"], (key.encode() for key in span.split("-")))) for span in spans]
        request = module("spans_pb2").SpansRequest(table=table, spans=spans, **options).SerializeToString()
        frame = messages.PipeRequest(spans=[{"id": 1, "request": request}], message_bytes_max=message_bytes_max)
        (answer,) = next(stub.Pipe(iter([frame]), TIMEOUT_S)).answers
        return answer.error.reason or (answer.scan.count, b"".join(row.key for row in answer.scan.rows).decode())

    return call


def test_spans_are_read_in_their_order(read):
    assert read("c", "bb", "a-c") == (3, "cab")
    assert read("a-c", "c-e", limit=1, reverse=True) == (2, "bd")


def test_an_answer_ends_with_its_tablet_or_its_space(read):
    assert read("a", "x", "b") == (1, "a")
    assert read("a-") == (0, "")
    assert read("a", "c-e", "b", message_bytes_max=32_768) == (1, "a")


def test_bad_requests_are_refused(read):
    assert [read(), read("b-a"), read("k" * 100_000)] == ["BAD_REQUEST"] * 3
    assert read("a", table="none") == "TABLE_NOT_FOUND"
    assert read("a", at_ts=1) == read("a", at_ts=2**64 - 1) == "TIMESTAMP_OUT_OF_RANGE"
