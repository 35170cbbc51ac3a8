"""What scripts need of the server: the time, subscribers, and the token that stores them."""

import hashlib

from harness import TIMEOUT_S

from .ports import Port, connect


def test_scripts_see_time_and_subscribers_and_survive_the_flood_of_another_token():
    port = Port("--secure")
    port.table("--hash-slots")
    shop, reports = (
        connect(port.address, password=token["secret"], ssl=True, ssl_ca_certs=port.ca)
        for token in (port.ebla("token", "create", name, "--allow", f"read,room redis/{name}:") for name in "ab")
    )
    transaction = shop.pipeline()
    for _ in range(20):
        transaction.eval("local now = redis.call('time') return now[1] * 1e6 + now[2]", 0)
    times = transaction.execute()
    assert times == sorted(set(times))

    count = "return redis.call('pubsub', 'numsub', 'a:jobs')[2]"
    assert shop.eval(count, 0) == 0
    with shop.pubsub() as subscriber:
        subscriber.subscribe("a:jobs")
        assert subscriber.get_message(timeout=TIMEOUT_S)
        assert shop.eval(count, 0) == 1
    assert reports.eval("return redis.pcall('pubsub', 'numsub', 'a:jobs').err", 0).startswith(b"NOPERM")

    flood = [f"return {number} --" + "x" * 900_000 for number in range(5)]
    assert [reports.eval_ro(script, 0) for script in flood] == list(range(5))
    names = [hashlib.sha1(script.encode()).hexdigest() for script in (count, flood[0], flood[-1])]
    assert shop.script_exists(*names) == [True, False, True]
