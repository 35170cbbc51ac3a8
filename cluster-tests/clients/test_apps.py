"""Users of an application: keys from a URL, teams, other sites, and the port for applications."""

import json
import threading
import time
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from websockets.sync.client import connect

from harness import TIMEOUT_S, Dev, end, free_addresses, shared, wait

KEYS = {name: ec.generate_private_key(ec.SECP384R1()) for name in "abc"}


def start():
    (apps,) = free_addresses(1)
    dev = Dev("--auth", "required", "--http-apps", apps, "--http-origins", "capacitor://localhost")
    dev.apps = apps
    dev.ebla("table", "create", "docs")
    return dev


def status(token, path, method="GET"):
    connection = HTTPConnection(shared(start).apps, timeout=TIMEOUT_S)
    connection.request(method, path, headers={"authorization": f"Bearer {token}"})
    return connection.getresponse().status


def put(token, key):
    return status(token, f"/v1/tables/docs/rows/-?key={key}", "PUT")


class Provider(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Keys)
        self.url, self.fetches = f"http://127.0.0.1:{self.server_port}/keys", 0
        self.publish("a")

    def publish(self, names):
        keys = [{"kid": name, **jwt.algorithms.ECAlgorithm.to_jwk(KEYS[name].public_key(), True)} for name in names]
        self.response = 200, json.dumps({"keys": keys})

    def command(self, right):
        flags = "--jwt-keys", self.url, "--issuer", self.url, "--audience", "app", "--allow", right
        return "token", "create", f"app{self.server_port}", *flags

    def sign(self, name, **claims):
        usual = {"iss": self.url, "aud": "app", "sub": "ann", "exp": time.time() + 3600}
        return jwt.encode(usual | claims, jwt.Key.load(KEYS[name], "ES384"), "ES384", {"kid": name})


class Keys(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.fetches += 1
        code, body = self.server.response
        self.send_response(code)
        self.send_header("location", self.server.url)
        self.end_headers()
        self.wfile.write(body.encode())


@pytest.fixture
def provider():
    with Provider() as server:
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


def test_keys_follow_a_rotation_and_outlast_an_outage(provider):
    dev = shared(start)
    assert dev.ebla(*provider.command("write docs/{sub}/"))["jwks_url"] == provider.url
    provider.publish("b")
    assert put(provider.sign("a"), "ann/x") == 200
    wait(lambda: put(provider.sign("b"), "ann/x") == 200)

    provider.response, provider.fetches, began = (503, ""), 0, time.monotonic()
    assert {put(provider.sign(name), "ann/x") for name in "ac" * 20} == {401}
    assert wait(lambda: provider.fetches) <= 2 + (time.monotonic() - began) / 2
    end(dev.process)
    dev.start()
    wait(lambda: put(provider.sign("b"), "ann/x") == 200)
    provider.publish("bc")
    wait(lambda: put(provider.sign("c"), "ann/x") == 200)


def test_a_bad_response_is_refused_and_not_repeated(provider):
    for code, body, why in (302, "", "302"), (200, "secret", "no usable"), (200, "secret" * 50_000, "more than"):
        provider.response = code, body
        message = shared(start).refusal(*provider.command("read docs"))["message"]
        assert why in message and "secret" not in message
    assert provider.fetches == 3


def test_each_team_is_one_prefix(provider):
    shared(start).ebla(*provider.command("write docs/{app.teams}/"))
    token = provider.sign("a", app={"teams": ["red", 7, "", "a/b", None, ["blue"]]})
    keys = "red/x", "7/x", "redder/x", "/x", "a/b/x", "a/x", "blue/x", "null/x", "{app.teams}/x"
    assert [key for key in keys if put(token, key) == 200] == ["red/x", "7/x"]
    assert put(provider.sign("a"), "red/x") == 403
    assert put(provider.sign("a", app={"teams": list(range(1_001))}), "7/x") == 401


def test_a_native_shell_joins_a_room_with_a_trial_token():
    dev = shared(start)
    token = dev.ebla(
        "dev", "token", "ann", "--allow", "room chat/{teams}/", "--claim", "teams=a", "--claim", "teams=b"
    )["jwt"]
    with connect(f"ws://{dev.apps}/v1/rooms", origin="capacitor://localhost", subprotocols=["bearer", token]) as socket:
        for team, answer in ("b", "joined"), ("c", "error"):
            socket.send(json.dumps({"type": "join", "rooms": [f"chat/{team}/x"]}))
            assert (json.loads(socket.recv(TIMEOUT_S))["type"], socket.subprotocol) == (answer, "bearer")


def test_the_port_for_applications_hides_the_cluster_even_from_an_admin():
    admin = shared(start).token_file.read_text().split()[0]
    hidden = "/", "/metrics", "/v1/status", "/v1/workers", "/v1/tables/docs", "/v1/tokens", "/v1/openapi.json"
    assert {status(admin, path) for path in hidden} == {status(admin, "/v1/tables/docs", "DELETE")} == {404}
    assert {status(admin, path) for path in ("/ready", "/v1/replica.js", "/v1/tables/docs/rows")} == {200}
