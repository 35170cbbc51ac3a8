"""The users of an application at the other ports: their keys, sessions and connections are their own."""

import http.client
import json
import time
import unittest
import uuid
from pathlib import Path

import jwt
import psycopg
from cryptography.hazmat.primitives.asymmetric import ec
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from harness import DEADLINE, EBLA, TIMEOUT_S, Dev, before_expiry, directory, free_addresses, spawn, wait

KEY = ec.generate_private_key(ec.SECP256R1())
APP, OTHER_APP = "http://127.0.0.1:8000", "http://127.0.0.1:8001"
RIGHTS = "--allow=read,write likes", "--allow=read,write log", "--allow=read,write cells", "--allow=room"


def signed(user, life=3600):
    claims = {"iss": "id", "aud": "app", "sub": user, "exp": time.time() + life}
    return jwt.encode(claims, jwt.Key.load(KEY, "ES256"), "ES256")


def bearer(token):
    return {"authorization": f"Bearer {token}"}


class Users(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        db = cls.db = Dev("--auth", "required", "--http-origins", f"{APP},{OTHER_APP}")
        place = directory()
        for table, shape in ("likes", "rows"), ("log", "log"), ("cells", "wide"):
            db.ebla("table", "create", table, "--shape", shape)
        Path(place, "keys").write_text(jwt.algorithms.ECAlgorithm.to_jwk(KEY.public_key()))
        issuer = "--jwt-keys", f"{place}/keys", "--issuer=id", "--audience=app"
        db.ebla("token", "create", "app", *issuer, *RIGHTS, "--allow=read notes/{sub}/")
        address, cls.worker_web = free_addresses(2)
        flags = "--masters", db.master, "--listen", address, "--http", cls.worker_web, "--data-dir", f"{place}/data"
        spawn([EBLA, "worker", *db.flags, *flags], f"{place}/log")
        wait(lambda: len(db.ebla("worker", "list")) == 2)

    def ask(self, method, path, headers, body=None):
        connection = http.client.HTTPConnection(self.db.web, timeout=TIMEOUT_S)
        self.addCleanup(connection.close)
        connection.request(method, f"/v1/{path}", body, headers)
        return connection.getresponse()

    def test_an_idempotency_key_belongs_to_its_caller(self):
        secret = self.db.ebla("token", "create", "program", *RIGHTS)["secret"]
        rotated = self.db.ebla("token", "rotate", "program", "--keep", "1h")["secret"]
        for key in "like", str(uuid.UUID(f"{int(time.time() * 1000):012x}70008{'0' * 15}")):
            for token in signed("ann"), signed("ann", 1000), signed("bob"), secret, rotated:
                self.ask("POST", f"tables/likes/rows/{key}:add", {**bearer(token), "idempotency-key": key}, "1")
            self.assertEqual(self.db.ebla("get", "likes", key)["value"], 3)
        self.db.ebla("family", "create", "cells", "f")
        for user, status in ("ann", 200), ("ann", 404), ("bob", 200):
            cell, headers = "tables/cells/rows/a?column=f:q", bearer(signed(user))
            self.ask("PUT", cell, {**headers, "idempotency-key": "once"}, "v")
            self.assertEqual(self.ask("GET", cell, headers).status, status)
            self.ask("DELETE", cell, headers)

    def test_a_subject_is_not_the_escaped_form_of_another(self):
        for user, status in ("a|b", 200), ("a%2Fb", 401), ("a%25", 401), ("a%", 401):
            self.assertEqual(self.ask("GET", "tables", bearer(signed(user))).status, status)

    def test_only_allowed_pages_may_embed_an_answer(self):
        for page, policy in (APP, None), ("https://other.example", "same-origin"):
            answer = self.ask("GET", "tables", {**bearer(signed("ann")), "referer": f"{page}/"})
            self.assertEqual(answer.headers.get("cross-origin-resource-policy"), policy)

    def test_a_session_belongs_to_its_origin(self):
        console, admin = f"http://{self.db.web}", self.db.token_file.read_text().strip()
        cookies = [
            self.ask("POST", "session", {**bearer(token), "origin": origin}).headers["set-cookie"].split(";")[0]
            for origin, token in [(console, admin), (APP, signed("ann"))]
        ]
        for page, status in [
            ({"origin": console}, 200),
            ({"sec-fetch-site": "none"}, 200),
            ({"origin": APP}, 403),
            ({"referer": f"{APP}/page"}, 403),
            ({"origin": OTHER_APP}, 401),
            ({"accept-language": "en", "accept": "image/*"}, 401),
            ({"sec-fetch-site": "same-site"}, 401),
        ]:
            self.assertEqual(self.ask("GET", "tokens", {**page, "cookie": "; ".join(cookies)}).status, status, page)
        removed = self.ask("DELETE", "session", {"origin": APP}).headers["set-cookie"]
        self.assertEqual(removed.split("=")[0], cookies[1].split("=")[0])

    def open_connections(self, token):
        sockets = [
            self.enterContext(connect(f"ws://{web}/v1/{path}", additional_headers=bearer(token), proxy=None))
            for web in (self.db.web, self.worker_web)
            for path in ("rooms", "watches", "tables/log/consume?topic=t&group=g")
        ]
        return sockets, self.ask("GET", "tables/likes/watch", bearer(token)), self.db.connect(password=token)

    def check_connections_end(self, sockets, events, postgres):
        for socket in sockets:
            self.assertEqual(json.loads(socket.recv(TIMEOUT_S))["reason"], "UNAUTHENTICATED")
            self.assertRaises(ConnectionClosed, socket.recv, TIMEOUT_S)
            self.assertEqual(socket.close_code, 1008)
        self.assertIn(b"UNAUTHENTICATED", events.read())
        self.assertRaises(psycopg.OperationalError, list, postgres.notifies(timeout=TIMEOUT_S))

    def test_idle_connections_end_at_exp(self):
        self.check_connections_end(*before_expiry(lambda life: self.open_connections(signed("ann", life))))

    def test_idle_connections_end_at_a_revocation(self):
        secret = self.db.ebla("token", "create", "revoked", *RIGHTS)["secret"]
        connections = self.open_connections(secret)
        self.db.ebla("token", "revoke", "revoked")
        self.check_connections_end(*connections)

    def test_a_query_that_reads_no_table_ends_at_exp(self):
        file = Path(directory(), "token")
        file.touch(0o600)
        file.write_text(signed("ann", 3))
        sql = "SELECT count(*) FROM generate_series(1, 100000000000) AS s(n) WHERE n % 7 = 9"
        command = [EBLA, "--endpoints", self.db.master, "--token-file", file, "sql", sql, *DEADLINE]
        spawn(command, f"{file}.log").wait(TIMEOUT_S)
        self.assertIn("expired", Path(f"{file}.log").read_text())
