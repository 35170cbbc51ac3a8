"""Users with a JWT each share connections and routes, and no rights. They need no master."""

import contextlib
import http.client
import json
import signal
import time
from pathlib import Path

import jwt
import psycopg
import pytest
from websockets.sync.client import connect

from harness import TIMEOUT_S, Cluster, shared, wait
from replicas.test_access import private_file
from replicas.test_users import KEY, bearer

# After this time a gateway has forgotten the routes of an idle user.
IDLE_S = 2.5
AUDIENCES = {
    "staff": ["--allow=read,write notes", "--allow=read,write sums", "--allow=room"],
    "app": ["--allow=read,write notes/{sub}/", "--allow=room chat"],
    "slow": ["--allow=room", "--requests-per-second=1"],
}


class Site(Cluster):
    def __init__(self):
        self.secret = private_file("0123456789abcdef" * 4)
        super().__init__(workers=1)
        keys = private_file(jwt.algorithms.ECAlgorithm.to_jwk(KEY.public_key()))
        self.ebla("table", "create", "notes", "--together=1", "--split-at=confidential/", "--split-at=user5/")
        self.typed("sums", "id text, n int", "{id}", "--split-at=m")
        for name, rights in AUDIENCES.items():
            self.ebla("token", "create", name, "--jwt-keys", keys, "--issuer=id", "--audience", name, *rights)

    def start(self, role, address, *flags):
        self.flags = "--token-file", self.secret
        own = ("--admin-token-file", self.secret) if role == "master" else self.flags
        return super().start(role, address, "--auth=required", *own, *flags)

    def ask(self, token, path, body=None):
        with contextlib.closing(http.client.HTTPConnection(self.web, timeout=TIMEOUT_S)) as connection:
            connection.request("PUT" if body else "GET", f"/v1/tables/{path}", body, bearer(token))
            response = connection.getresponse()
            return response.status, response.read().decode()

    @contextlib.contextmanager
    def socket(self, token, path, **first):
        url = f"ws://{self.web}/v1/{path}"
        with connect(url, additional_headers=bearer(token), proxy=None, max_queue=None) as socket:
            socket.send(json.dumps(first))
            yield socket

    @contextlib.contextmanager
    def join(self, token):
        with self.socket(token, "rooms", type="join", rooms=["chat"]) as socket:
            assert receive(socket)["type"] == "joined"
            yield socket


@pytest.fixture
def site():
    return shared(Site)


@pytest.fixture
def keep():
    with contextlib.ExitStack() as stack:
        yield stack.enter_context


def signed(audience, user):
    claims = {"iss": "id", "aud": audience, "sub": user, "exp": time.time() + 3600}
    return jwt.encode(claims, jwt.Key.load(KEY, "ES256"), "ES256")


def receive(socket):
    return json.loads(socket.recv(TIMEOUT_S))


def test_a_socket_takes_one_descriptor_and_keeps_its_own_rights(site, keep):
    descriptors = Path(f"/proc/{site.processes[site.workers[0]].pid}/fd")
    before = len(list(descriptors.iterdir()))
    sockets = [keep(site.join(signed("app", f"user{n}"))) for n in range(100)]
    assert len(list(descriptors.iterdir())) - before < 130
    staff = keep(site.socket(signed("staff", "ann"), "rooms", type="join", rooms=["board"]))
    assert receive(staff)["type"] == "joined"
    sockets[0].send(json.dumps({"type": "join", "rooms": ["board"]}))
    assert receive(sockets[0])["reason"] == "PERMISSION_DENIED"
    assert site.ebla("room", "publish", "board", "private")["delivered"] == 1
    site.ebla("room", "publish", "chat", "public")
    assert {receive(socket)["message"] for socket in sockets} == {"public"}


def test_shared_routes_reach_no_user_with_fewer_rights(site):
    staff, ann = signed("staff", "ann"), signed("app", "ann")
    for _ in range(2):
        assert [site.ask(staff, f"{table}/rows")[0] for table in ("notes", "sums")] == [200, 200]
        assert site.ask(ann, "notes/rows/ann%2F1", "mine")[0] == 200
        for path in "notes/rows", "sums/rows", "sums/schema":
            status, text = site.ask(ann, path)
            assert status == 403 and "confidential" not in text


def test_a_throttled_user_delays_no_other(site, keep):
    slow = keep(site.join(signed("slow", "bob")))
    for batch in range(10):
        slow.send(json.dumps({"type": "join", "rooms": [f"{batch}/{n:01000}" for n in range(90)]}))
    for n in range(10):
        keep(site.join(signed("app", f"user{n}")))
    assert site.ebla("room", "who", f"9/{89:01000}")["subscribers"] == 0


def test_locks_and_schemas_outlast_forgotten_routes(site, keep):
    db, other = (keep(site.connect(password=signed("staff", user))) for user in ("ann", "bob"))
    db.execute("INSERT INTO sums VALUES ('a', 1), ('z', 1)")
    with db.transaction():
        db.execute("UPDATE sums SET n = n + 1")
        time.sleep(3 * IDLE_S)
        with pytest.raises(psycopg.errors.LockNotAvailable):
            other.execute("SELECT * FROM sums WHERE id = 'z' FOR UPDATE NOWAIT")
    site.ebla("sql", "ALTER TABLE sums ADD note text")
    assert other.execute("SELECT * FROM sums WHERE id = 'z'").fetchall() == [("z", 2, None)]


def test_users_follow_a_split_and_a_failover_and_need_no_master(site, keep):
    ann, row = signed("app", "ann"), "notes/rows/ann%2F2"
    replica = keep(site.socket(ann, "tables/notes/replica", type="hello", version=1, prefix="ann/"))

    def write(value):
        wait(lambda: site.ask(ann, row, value)[0] == 200)
        assert site.ask(signed("staff", "new"), row) == (200, value)
        seen = {}
        while value not in json.dumps(seen):
            if (seen := receive(replica))["type"] == "update":
                replica.send('{"type": "ack"}')

    write("at first")
    site.ebla("tablet", "split", site.ebla("tablet", "list", "notes")[0]["id"], "--at", "a/")
    write("after the split")
    time.sleep(IDLE_S)
    leader = site.ebla("tablet", "list", "notes")[1]["leader"]
    victim = next(server["address"] for server in site.ebla("server", "list") if server["id"] == leader)
    site.kill(victim)
    write("after the failover")
    site.start_server(victim)
    keep(site.join(ann))
    site.processes[site.master].send_signal(signal.SIGSTOP)
    try:
        time.sleep(IDLE_S)
        write("without a master")
    finally:
        site.processes[site.master].send_signal(signal.SIGCONT)


def test_a_user_gets_more_messages_than_one_window_holds(site, keep):
    socket = keep(site.join(signed("app", "reader")))
    for n in range(8):
        site.ebla("room", "publish", "chat", f"{n}" * 100_000)
        assert receive(socket)["message"] == f"{n}" * 100_000
