"""Writes what the layers store: wide rows, an offline replica, schemas, SQL objects and search indexes."""
import base64
import json
import subprocess
import time

from cluster import Cluster, Json

USER_PROTO = """syntax = "proto3";
package shop;
enum Kind { GUEST = 0; MEMBER = 1; }
message User { string name = 1; Kind kind = 2; repeated sint32 scores = 3; optional double height = 4; }
"""

# The composite key has a text that needs escaping, and a negative number.
SALES = "CREATE TABLE sales (region text, id bigint, item text, total decimal(12,2), sold date, PRIMARY KEY (region, id))"
STATEMENTS = """
INSERT INTO sales VALUES ('eu', 1, 'Wireless keyboard', 12.50, '2026-01-31'), ('eu', -2, 'Keyboards and mice', 800, NULL),
  ('us/west', 3, 'Lamp', 5, '1969-12-31'), ('us/west', 4, 'Desk', 70.25, '2026-02-01'), ('asia', 5, 'Chair', 30, NULL);
CREATE VIEW dear AS SELECT region, id, total FROM sales WHERE total > 20;
CREATE MATERIALIZED VIEW revenue AS
  SELECT region, count(*) AS n, sum(total) AS total, max(total) AS most FROM sales GROUP BY region;
CREATE INDEX by_total ON sales (total);
CREATE INDEX by_author ON notes (author) WITH (reveal_equal)
"""
QUERIES = (
    "SELECT * FROM sales ORDER BY region, id",
    "SELECT item FROM sales WHERE region = 'us/west' AND id = 3",
    "SELECT id FROM sales WHERE total = 800",
    "SELECT * FROM dear ORDER BY id",
    "SELECT * FROM revenue ORDER BY region",
    "SELECT * FROM users ORDER BY name",
    "SELECT id, body FROM notes WHERE author = 'ann'",
    "SELECT id FROM search('sales', 'keybaord') ORDER BY id",
    "SELECT id FROM search('notes', 'clay')",
)


def write_wide(cluster: Cluster) -> None:
    """A protected table with versions, an aggregate, a family that was dropped and created again, and a spilled row."""
    run, now_us = cluster.run, int(time.time()) * 10**6
    run("table", "create", "people", "--shape", "wide", "--micros", "--split-at", "m")
    run("family", "create", "people", "info", "--keep", "versions=2 or age=36500d")
    run("family", "create", "people", "hits", "--aggregate", "sum")
    run("family", "create", "people", "again")
    run("set", "people", "ada", "of the dropped family", "--column", "again:x")
    run("family", "drop", "people", "again", "--yes")
    run("family", "create", "people", "again")
    for step, city in enumerate(("Uruk", "Ur", "Mari äöü")):
        run("set", "people", "ada", city, "--column", "info:city", "--time-us", str(now_us + step))
    run("add", "people", "ada", "41", "--column", "info:visits")
    for delta in ("3", "4"):
        run("add", "people", "ada", delta, "--column", "hits:day", "--time-us", "1000")
    cells = [{"column": f"again:c{at:02}", "time_us": str(now_us), "value": f"cell {at:02} " * 128} for at in range(70)]
    run("load", "people", cluster.write("wide.jsonl", json.dumps({"key": "spilled", "cells": cells}) + "\n"))
    run("delete", "people", "spilled", "--column", "again:c07")
    run("table", "protect", "people")


def write_replica(cluster: Cluster) -> None:
    """Row groups, and an offline replica with its receipt and a pending write."""
    run, device = cluster.run, "DIR/data/device"
    run("table", "create", "todos", "--together", "1", "--split-at", "bob/", "--retention", "36500d")
    run("set", "todos", "bob/tea", "green")
    run("replica", "create", device, "todos", "--prefix", "ann/", "--url", f"http://{cluster.http}")
    run("replica", "set", device, "ann/milk", "2 l")
    run("replica", "add", device, "ann/count", "1")
    run("replica", "sync", device)
    run("replica", "add", device, "ann/count", "10")


def make_issuer(cluster: Cluster) -> list[Json]:
    """Returns cases for a user's JWT, as `tables.make_tokens` does. The private key is not kept."""
    def openssl(arguments: str) -> bytes:
        return subprocess.check_output(["openssl", *arguments.split()], cwd=cluster.place)

    def encode(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    openssl("genpkey -algorithm ed25519 -out issuer.key")
    openssl("pkey -in issuer.key -pubout -out issuer.pem")
    issuer = ("--jwt-keys", "DIR/issuer.pem", "--issuer", "made-up", "--audience", "ebla")
    cluster.run("token", "create", "app", *issuer, "--allow", "read todos/{sub}/")
    claims = {"iss": "made-up", "aud": "ebla", "sub": "bob", "exp": 4_000_000_000}
    jwt = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "EdDSA"}, claims))
    cluster.write("jwt", jwt)
    jwt += "." + encode(openssl("pkeyutl -sign -rawin -inkey issuer.key -in jwt"))
    return [
        ["a JWT", jwt, ["get", "todos", "bob/tea"], ""],
        ["a JWT of another user", jwt, ["get", "todos", "ann/milk"], "PERMISSION_DENIED"],
    ]


def write_schemas(cluster: Cluster) -> None:
    """A JSON schema of an encrypted table, from which a field was removed, and a protobuf schema."""
    run, columns = cluster.run, "id bigint, author text not null, body text, tags text[], home struct(city text)"
    run("table", "create", "notes", "--encrypt", "--retention", "36500d")
    run("schema", "set", "notes", "--key", "note/{id:4}", "--columns", columns + ", old boolean")
    note = {"author": "ann", "body": "clay tablets", "tags": ["a", "b"], "home": {"city": "Ur"}, "old": True}
    run("set", "notes", "note/0001", json.dumps(note))
    run("schema", "set", "notes", "--key", "note/{id:4}", "--columns", columns)
    run("set", "notes", "note/0002", '{"author": "bob", "body": "reed pens"}', "--ttl", "30000d")
    run("table", "create", "users")
    run("schema", "set", "users", "--proto", cluster.write("user.proto", USER_PROTO), "--message", "shop.User")
    run("set", "users", "ada", '{"name": "Ada", "kind": "MEMBER", "scores": [1, -2], "height": 1.5}', "--json")
    run("set", "users", "bob", '{"name": "Bob"}', "--json")


def write_sql(cluster: Cluster) -> None:
    """A table, a view and a materialized view. Of two indexes and two search indexes, one each is encrypted."""
    run = cluster.run
    run("sql", SALES)
    run("table", "set", "sales", "--retention", "36500d")
    for statement in STATEMENTS.split(";"):
        run("sql", " ".join(statement.split()))
    run("search", "set", "sales", "--text", "item", "--facet", "region", "--filter", "id", "--language", "english")
    run("search", "set", "notes", "--text", "body")


def answers(cluster: Cluster) -> list[Json]:
    """Commands with what they print. None of it changes if a later release rebuilds a feed."""
    for feed in cluster.ask("feed", "list"):
        cluster.ask("feed", "wait", feed["feed"], "--timeout", "100s")
    ask, schema = cluster.answer, {"state", "message", "key", "open", "columns"}
    return [
        ask("family", "list", "people"),
        ask("export", "people"),
        ask("export", "todos"),
        ask("range", "notes"),
        ask("range", "users"),
        ask("range", "sales", "--keys-only"),
        ask("file", "list", "media"),
        ask("file", "list", "vault"),
        ask("file", "describe", "media", "three chunks"),
        ask("file", "uploads", "media", only={"path", "upload", "bytes"}),
        ask("feed", "list", only={"feed", "table", "sink", "skipped"}),
        ask("search", "query", "sales", "keyboard", "--facet", "region", "--where", "id < 100", only={"total", "facets"}),
        *(ask("schema", "show", table, only=schema) for table in ("notes", "users", "sales")),
        *(ask("sql", "--fresh", query) for query in QUERIES),
    ]
