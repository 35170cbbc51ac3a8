"""Many connections at once: seeded runs, and the bursts, order, limits and gaps of pub/sub."""

import itertools

import pytest
import redis

from harness import TIMEOUT_S, shared, size, wait

from .generator import Connection, Run, elements
from .ports import Port, blocked, connect, real_redis, send

TABLES = ["", "--kind memory --max-memory 64MiB", "--hash-slots --split-at 1", "--kind memory --hash-slots"]


@pytest.fixture
def port():
    return shared(Port)


def check_run(address, seed, *, races):
    run = Run(address, seed, races=races)
    delivered = run.play(size(120, 1_000))

    # An element that was popped for a disconnected client returns in the background.
    def is_complete():
        assert sorted(delivered + run.stored()) == list(range(run.pushed)), f"seed {seed}"
        return True

    assert delivered and wait(is_complete)


def test_redis_keeps_the_invariants_of_seeded_connections():
    address, _ = real_redis()
    for seed in range(size(3, 30)):
        check_run(address, seed, races=False)


@pytest.mark.parametrize(("first", "flags"), list(enumerate(TABLES)))
def test_each_element_is_delivered_once_or_stays_in_its_list(port, first, flags):
    port.table(*flags.split())
    for seed in range(first, size(4, 40), len(TABLES)):
        check_run(port.address, seed, races=True)


def test_a_blocked_command_follows_the_name_of_its_table(port):
    client = port.table()
    with send(port.address, b"brpop jobs 0\r\n") as worker:
        blocked(client, 1)
        port.ebla("table", "create", "restored", "--shape", "redis")
        port.ebla("redis", "call", "restored", "lpush", "jobs", "mail")
        port.ebla("table", "rename", "redis", "damaged")
        port.ebla("table", "rename", "restored", "redis")
        port.ebla("redis", "call", "damaged", "lpush", "jobs", "secret")
        reply = worker.recv(99)
        assert reply.endswith(b"mail\r\n") or reply.startswith(b"-"), reply
    assert port.ebla("redis", "call", "damaged", "llen", "jobs")["reply"] == 1


def test_a_blocked_subscriber_gets_its_messages(port):
    client = port.table()
    with send(port.address, b"hello 3\nsubscribe news\nblpop jobs 0\n") as link, link.makefile("rb") as replies:
        blocked(client, 1)
        client.publish("news", "first")
        assert b"first\r\n" in replies
        # These fill the socket, so the pop ends in the middle of a message.
        messages = [b"%d" % number * 1_000_000 for number in range(6)]
        for message in messages:
            client.publish("news", message)
        client.rpush("jobs", "job")
        blocked(client, 0)
        expected = b"*2 $4 jobs $3 job".split() + b">3 $7 message $4 news $1000000".split() * len(messages) + messages
        assert sorted(replies.readline().strip() for _ in expected) == sorted(expected)


def test_patterns_hear_the_scripts_and_transactions_of_every_tablet(port):
    client = port.table("--hash-slots", "--split-at", 8_000)
    subscriber = Connection(port.address).call("psubscribe n*", "subscribe news")
    for number, key in enumerate("ab"):
        assert client.eval(f"redis.call('publish', 'news', '<{number}>') return 7", 1, key) == 7
        assert client.pipeline().incr(key).publish("notes", f"<{number}>").execute() == [1, number]
    client.publish("notes", "end")
    assert subscriber.hears("end") and elements(subscriber.received) == [0, 0, 0, 1, 1, 1]


def test_a_connection_follows_a_table_that_is_created_again(port):
    reader, writer = connect(port.address), connect(port.address)
    for flags in ["--hash-slots"], [], ["--hash-slots"]:
        port.table(*flags)
        assert writer.pipeline(transaction=False).incr("a").incr("b").execute() == [1, 1] and reader.get("a") == b"1"
    # It also takes the new settings if no leader refuses a command.
    port.table()
    wait(lambda: not writer.info("cluster")["cluster_enabled"])


@pytest.mark.parametrize(
    ("pop", "push", "take"),
    [
        ("brpop q 0", "lpush q job", "rpop q"),
        ("blmove q taken left right 0", "lpush q job", "rpop q"),
        ("bzpopmin q 0", "zadd q 1 job", "zrem q job"),
    ],
)
def test_a_worker_that_has_gone_takes_no_job(port, pop, push, take):
    client = port.table()
    for _ in range(size(8, 200)):
        with send(port.address, f"{pop}\n".encode()):
            blocked(client, 1)
        client.execute_command(*push.split())
        wait(lambda: client.execute_command(*take.split()))
        blocked(client, 0)
    assert client.dbsize() == 0


def test_a_burst_reaches_every_subscriber(port):
    client, count = port.table(), 30
    subscribers = [Connection(port.address).call(f"subscribe user:{number}") for number in range(count)]
    script = "for n = 0, ARGV[1] - 1 do redis.call('publish', 'user:' .. n, ARGV[2]) end"
    pipeline, bursts = client.pipeline(transaction=False), list(range(size(1, 12)))
    for burst in bursts:
        pipeline.eval(script, 0, count, "x" * 500_000 + f"<{burst}>")
    pipeline.execute()
    for subscriber in subscribers:
        assert subscriber.hears(f"<{bursts[-1]}>") and elements(subscriber.received) == bursts


@pytest.mark.parametrize("command", ["subscribe", "psubscribe"])
def test_a_message_waits_for_earlier_subscriptions(port, command):
    port.table()
    forms = ["publish {} {}", "multi\npublish {} {}\nexec", "eval \"redis.call('publish', '{}', '{}')\" 0"] * 5
    attempts = itertools.count()

    def messages_heard():
        subscriber, publisher = Connection(port.address).call(f"{command} own"), Connection(port.address).call("get a")
        attempt = next(attempts)
        for number, form in enumerate(forms):
            subscriber.send(f"{command} first:{attempt}:{number}", f"{command} room:{attempt}:{number}")
            publisher.call(form.format(f"room:{attempt}:{number}", f"<{number}>"))
            subscriber.call()
        publisher.call("publish own end")
        assert subscriber.hears("end")
        return len(elements(subscriber.received))

    # As with Redis, two connections have no certain order. A busy port often reads the publisher first.
    wait(lambda: messages_heard() >= len(forms) - 3)


@pytest.mark.parametrize(("kind", "topic"), [("", "news"), ("p", "n*"), ("s", "news")])
def test_a_new_subscriber_gets_only_later_messages(port, kind, topic):
    port.table()
    subscribe, publish = f"{kind}subscribe {topic}", "spublish" if kind == "s" else "publish"
    old, new, publisher = Connection(port.address).call(subscribe), Connection(port.address), Connection(port.address)
    for _ in range(size(30, 1_000)):
        # The end of a burst is often still in flight after its replies.
        publisher.call(*[f"{publish} news <0>"] * 300)
        new.call(subscribe)
        publisher.call(f"{publish} news <1>")
        assert new.hears("<1>") and elements(new.received) == [1]
        assert old.hears("<1>") and elements(old.received) == [0] * 300 + [1]
        new.call(f"{kind}unsubscribe")
        for connection in old, new, publisher:
            connection.received.clear()


def test_a_subscriber_of_a_lost_pattern_is_disconnected(port):
    port.table()
    lost = Connection(port.address).call("psubscribe lost*")
    port.table()
    Connection(port.address).call("psubscribe new*")
    lost.rest()


def test_the_room_right_allows_channels_and_patterns_up_to_the_limit_of_the_token():
    port = Port("--auth", "required")
    secrets = [
        port.ebla("token", "create", name, "--allow", f"room redis/{name}:")["secret"] for name in ("shop", "chat")
    ]
    shop, chat = (connect(port.address, password=secret) for secret in secrets)
    greedy, modest = shop.pubsub(), chat.pubsub()

    def counts(subscriber, replies):
        return [subscriber.get_message(timeout=TIMEOUT_S)["data"] for _ in range(replies)]

    greedy.psubscribe(*(f"shop:{number}:*" for number in range(1_000)))
    assert counts(greedy, 1_000)[-1] == 1_000
    greedy.psubscribe("shop:more*")
    with pytest.raises(redis.ResponseError, match="1000 patterns"):
        counts(greedy, 1)
    greedy.punsubscribe("shop:0:*")
    greedy.psubscribe("shop:more*")
    assert counts(greedy, 2) == [999, 1_000]
    modest.psubscribe("chat:*")
    modest.subscribe("chat:1")
    assert counts(modest, 2) == [1, 2] and chat.publish("chat:1", "hi") == 2
    for command in "get chat:1", "set chat:1 a", "publish shop:1 a", "psubscribe *":
        with pytest.raises(redis.exceptions.NoPermissionError):
            chat.execute_command(*command.split())
