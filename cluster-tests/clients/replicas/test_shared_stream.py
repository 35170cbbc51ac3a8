"""The stream that a gateway shares among its users. Each subscription has its own token and credit."""

import queue

import grpc
import pytest

from harness import TIMEOUT_S, shared
from harness.stubs import module
from replicas.test_many_users import Site, signed

ROOMS, WATCH = "/ebla.v1.RoomService/Subscribe", "/ebla.v1.WatchService/Watch"


class Stream:
    def __init__(self, site, token):
        self.channel = grpc.insecure_channel(site.ebla("server", "list")[0]["address"])
        stub, self.requests = module("subscription_pb2_grpc").SubscriptionServiceStub(self.channel), queue.SimpleQueue()
        self.responses = stub.Multiplex(iter(self.requests.get, None), TIMEOUT_S, [("authorization", f"Bearer {token}")])

    def ask(self, number, **step):
        self.requests.put(module("subscription_pb2").MultiplexRequest(id=number, **step))
        return next(self.responses)

    def open(self, number, token, path=ROOMS, request=b""):
        return self.ask(number, open={"path": path, "authorization": f"Bearer {token}".encode(), "request": request})

    def join(self, number, token, room):
        assert self.open(number, token).opened
        joined = self.ask(number, request=module("room_pb2").SubscribeRequest(join=[room]).SerializeToString())
        return module("room_pb2").SubscribeResponse.FromString(joined.response).answers[0].error.reason


@pytest.fixture
def site():
    return shared(Site)


def test_the_token_of_the_stream_gives_its_subscriptions_nothing(site):
    stream, ann = Stream(site, signed("staff", "boss")), signed("app", "ann")
    others = module("watch_pb2").WatchRequest(table="notes", prefix=b"bob/").SerializeToString()
    assert stream.open(1, ann, WATCH, others).failed.reason == "PERMISSION_DENIED"
    assert stream.open(2, "nonsense").failed.reason == "UNAUTHENTICATED"
    assert stream.open(3, ann, "/ebla.v1.KvService/Get").failed.reason == "BAD_REQUEST"
    assert stream.open(4, ann, WATCH, b"\xff").failed.reason == "BAD_REQUEST"
    assert stream.join(5, ann, b"board") == "PERMISSION_DENIED"
    with pytest.raises(grpc.RpcError, match="id is unknown"):
        stream.ask(99, credit=1)
    with pytest.raises(grpc.RpcError, match="UNAUTHENTICATED"):
        Stream(site, "nonsense").open(1, ann)


def test_a_revoked_token_ends_only_its_own_subscription(site):
    opener = site.ebla("token", "create", "opener", "--allow=room")["secret"]
    stream = Stream(site, opener)
    assert stream.join(1, opener, b"news") == stream.join(2, signed("staff", "ann"), b"news") == ""
    site.ebla("token", "revoke", "opener")
    ended = next(stream.responses)
    assert (ended.id, ended.failed.reason) == (1, "UNAUTHENTICATED")
    site.ebla("room", "publish", "news", "later")
    assert next(stream.responses).id == 2


def test_a_subscription_without_credit_delays_no_other(site):
    ann = signed("staff", "ann")
    stream = Stream(site, ann)
    assert stream.join(1, ann, b"busy") == stream.join(2, ann, b"calm") == ""
    for _ in range(3):
        site.ebla("room", "publish", "busy", "x" * 100_000)
        assert next(stream.responses).id == 1
    site.ebla("room", "publish", "busy", "held")
    site.ebla("room", "publish", "calm", "passes")
    assert b"passes" in next(stream.responses).response
    assert b"held" in stream.ask(1, credit=2**64 - 1).response
