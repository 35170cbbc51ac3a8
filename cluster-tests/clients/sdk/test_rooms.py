"""Rooms in the Python package."""

import asyncio
import pickle
from concurrent.futures import ThreadPoolExecutor

import ebla
import pytest

from harness import TIMEOUT_S, Dev, shared, wait
from sdk.refusals import reason


def connect(package=ebla):
    return package.connect(shared(Dev).master, timeout=TIMEOUT_S)


@pytest.fixture
def db():
    with connect() as client:
        yield client


def next_update(subscription):
    """A busy machine may report a gap at any time."""
    return next(update for update in subscription.updates() if not isinstance(update, ebla.Missed))


def test_a_message_is_a_tuple_of_four_with_more_attributes(db):
    with db.subscribe(room="tuple") as messages:
        assert isinstance(messages, ebla.Stream) and db.publish("tuple", "ä") == 1
        heard = next(messages)
    room, message, seq, rejoined = heard
    assert heard == ebla.RoomMessage(b"tuple", "ä".encode(), seq, rejoined)
    assert (heard.room, heard.message, heard.sender, heard.reply_to) == (room, message, "", None)


def test_a_thread_joins_and_leaves_while_another_reads(db):
    with ThreadPoolExecutor() as threads, db.subscribe() as messages:
        reading = threads.submit(next, messages)
        messages.join("one", "two", prefix="all/")
        messages.leave("one")
        assert [db.publish(room, "") for room in ("one", "allow", "all/a/b", "two")] == [0, 0, 1, 1]
        assert {reading.result().room, next(messages).room} == {b"all/a/b", b"two"}
        messages.leave(prefix="all/")
        assert db.publish("all/a", "") == 0
    wait(lambda: db.who("two") == (0, False))
    assert (reason(messages.join, "two"), list(messages)) == ("BAD_REQUEST", [])


def test_a_group_shares_the_messages(db):
    with db.subscribe("jobs", "end", group="g") as first, db.subscribe("jobs", group="g") as second:
        assert (db.who("jobs").subscribers, db.members("jobs")) == (2, [])
        assert {db.publish("jobs", str(number)) for number in range(40)} == {1}
        second.leave("jobs", group="g")
        second.join("end")
        assert (db.who("jobs").subscribers, db.publish("end", "")) == (1, 2)
        shares = [[*iter(lambda it=it: next(it).message, b"")] for it in (first, second)]
    assert all(shares) and sorted(map(int, shares[0] + shares[1])) == list(range(40))


def test_presence_follows_the_members_and_plain_iteration_skips_it(db):
    with db.subscribe("lobby", presence=True) as watcher:
        with db.subscribe("lobby", state="here") as guest:
            member = next_update(watcher).member
            assert (member.room, member.state, member in db.members("lobby")) == (b"lobby", b"here", True)
            guest.join("lobby", state=b"\xff")
            assert next_update(watcher) == ebla.Joined(member._replace(state=b"\xff"))
        left = next_update(watcher)
        assert (type(left), left.member.id) == (ebla.Left, member.id)
        with db.subscribe("lobby"):
            db.publish("lobby", "hello")
            assert next(watcher).message == b"hello"


def test_each_room_reports_its_own_gap(db):
    def has_gap(room):
        db.publish(room, "")
        heard = next(messages)
        assert heard.room == room.encode()
        return heard.rejoined

    # The slow subscriber has its own connection.
    with connect() as slow, slow.subscribe("a", "b", prefix="p/") as messages:
        for _ in range(2):
            assert any(db.publish("a", bytes(2**20)) == 0 for _ in range(500))
            assert reason(all, messages) == "SUBSCRIBER_TOO_SLOW"
            assert next(messages.updates()) == ebla.Missed({b"a", b"b"}, {b"p/"})
            for room in "a", "b", "p/1", "p/2/3":
                assert has_gap(room), room
                assert not all(has_gap(room) for _ in range(5)), room


def test_a_request_gets_the_first_reply_or_fails(db):
    assert reason(db.request, "service", "") == "NO_SUBSCRIBERS"
    with ThreadPoolExecutor() as threads, db.subscribe("service") as requests:
        asking = threads.submit(db.request, "service", "question")
        request = pickle.loads(pickle.dumps(next(requests)))
        assert [db.publish(request.reply_to, reply) for reply in ("first", "second")] == [1, 0]
        assert (request.message, asking.result().message) == (b"question", b"first")
        assert reason(db.request, "service", "", timeout=0.05) == "TIMED_OUT"


def test_bad_arguments_are_refused_and_the_subscription_goes_on(db):
    with db.subscribe("good") as messages:
        for options in (
            {"room": ""},
            {"prefix": ""},
            {"prefix": "no-slash"},
            {"prefix": "p/", "presence": True},
            {"room": "r", "group": ""},
            {"room": "r", "group": "g", "state": "s"},
            {"room": "r", "state": bytes(1025)},
        ):
            assert reason(db.subscribe, **options) == reason(messages.join, **options) == "BAD_REQUEST", options
        with pytest.raises(TypeError):
            messages.join("r", state={"status": "away"})
        db.publish("good", "still")
        assert next(messages).message == b"still"


def test_asyncio_joins_before_and_during_a_read():
    async def main():
        async with connect(ebla.aio) as db:
            unopened, requests = db.subscribe(), db.subscribe()
            await unopened.join("aio/room", presence=True)
            # This task opens the subscription, and then waits for a message.
            reading = asyncio.ensure_future(anext(requests))
            await asyncio.sleep(0)
            await requests.join(prefix="aio/jobs/", group="workers")
            asking = asyncio.create_task(db.request("aio/jobs/1", "question"))
            await db.publish((await reading).reply_to, "reply")
            assert (await asking).message == b"reply"

            await requests.join("aio/room", state="busy")
            joined = await anext(it async for it in unopened.updates() if isinstance(it, ebla.Joined))
            assert joined.member.state == b"busy" and joined.member in await db.members("aio/room")
            await requests.leave("aio/room")
            assert (await db.who("aio/room")).subscribers == await db.publish("aio/room", "after") == 1
            assert (await anext(unopened)).message == b"after"
            with pytest.raises(ebla.EblaError, match="ends with"):
                await db.subscribe(prefix="no-slash").join("aio/room")

    asyncio.run(main())


def test_the_sender_is_the_name_of_the_token():
    dev = Dev("--secure")

    def login(name, right):
        token = dev.ebla("token", "create", name, "--allow", right)["secret"]
        return ebla.connect(dev.master, token=token, tls_ca=dev.ca, timeout=TIMEOUT_S)

    with login("ann", "publish chat/") as ann, login("bob", "subscribe chat/") as bob, bob.subscribe("chat/a") as chat:
        assert reason(bob.publish, "chat/a", "") == reason(chat.join, "other") == "PERMISSION_DENIED"
        ann.publish("chat/a", "hello")
        assert (next(chat).sender, [member.sender for member in bob.members("chat/a")]) == ("ann", ["bob"])
