"""Subscriptions and retries through splits and failovers."""

import itertools

from harness import Cluster, meanwhile, shared, wait

from . import Api


def test_a_filter_sees_rows_enter_and_leave():
    cluster = shared(Cluster)
    sql = cluster.connect().execute
    sql("CREATE TABLE tasks (id int PRIMARY KEY, done bool, parent int REFERENCES tasks)")
    api, selection = Api(cluster.web), "type node { done tasks { id } } oldNode { done }"
    with (
        api.subscribe("tasks", selection, "filter: {done: {eq: false}}") as undone,
        api.subscribe("tasks", selection, "filter: {id: {eq: 2}}") as second,
    ):
        sql("INSERT INTO tasks VALUES (1, true, NULL), (2, false, 1)")
        sql("UPDATE tasks SET done = true")
        sql("DELETE FROM tasks WHERE id = 2")
        for receive in undone, second:
            assert receive() == {"type": "INSERT", "node": {"done": False, "tasks": {"id": 1}}, "oldNode": None}
            assert receive() == {
                "type": "UPDATE",
                "node": {"done": True, "tasks": {"id": 1}},
                "oldNode": {"done": False},
            }
        assert second() == {"type": "DELETE", "node": None, "oldNode": {"done": True}}


def test_each_retried_insert_happens_once_and_is_delivered():
    cluster = shared(Cluster)
    cluster.ebla("sql", "CREATE TABLE events (id serial PRIMARY KEY, n int)")
    api, numbers, written = Api(cluster.web), itertools.count(), []

    def write():
        query = f"mutation {{ insertIntoeventsCollection(objects: {{n: {next(numbers)}}}) {{ records {{ id }} }} }}"
        written.append(wait(lambda: api.one(query, key="k"))["records"][0]["id"])

    def progress():
        before = len(written)
        wait(lambda: len(written) > before + 3)

    with api.subscribe("events", "node { id }") as receive:
        with meanwhile(write):
            progress()
            wait(lambda: cluster.split("events", "0000000003"))
            cluster.settle()
            cluster.kill(cluster.workers[1])
            progress()
            leader = cluster.ebla("tablet", "list", "events")[-1]["leader"]
            cluster.kill(next(it["address"] for it in cluster.ebla("server", "list") if it["id"] == leader))
            progress()
        assert cluster.rows("SELECT id FROM events ORDER BY n") == [[it] for it in written]
        missing = set(written)
        while missing:
            missing.discard(receive()["node"]["id"])
