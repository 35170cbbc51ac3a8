"""GraphQL over HTTP and WebSockets. `sdk/js/test/graphql.mjs` has the stock clients of JavaScript."""

import contextlib
import json
from http.client import HTTPConnection

from websockets.sync.client import connect

from harness import TIMEOUT_S


class Api:
    def __init__(self, web, token=None):
        self.web, self.headers = web, {"authorization": f"Bearer {token}"} if token else {}

    def send(self, method, target, body=None, headers=None):
        with contextlib.closing(HTTPConnection(self.web, timeout=TIMEOUT_S)) as connection:
            headers = {"content-type": "application/json"} | self.headers | (headers or {})
            connection.request(method, f"/v1/graphql{target}", body, headers)
            response = connection.getresponse()
            return response.status, json.load(response)

    def post(self, query, key=None, **variables):
        body = json.dumps({"query": query, "variables": variables})
        return self.send("POST", "", body, key and {"idempotency-key": key})[1]

    def one(self, query, **options):
        """The value of the only field."""
        result = self.post(query, **options)
        assert "errors" not in result, (result, options)
        (value,) = result["data"].values()
        return value

    def error(self, query, **options):
        result = self.post(query, **options)
        assert result.get("data") is None, result
        return result["errors"][0]["message"]

    def column(self, collection, name):
        return column(self.one(f"{{ {collection} {{ edges {{ node {{ {name} }} }} }} }}"), name)

    def socket(self):
        return connect(f"ws://{self.web}/v1/graphql", subprotocols=["graphql-transport-ws"], proxy=None)

    @contextlib.contextmanager
    def subscribe(self, table, selection, arguments=""):
        """Gives a function that waits for the next change."""
        now = self.post(f"{{ readTimestamp {table}Collection {{ totalCount }} }}")["data"]["readTimestamp"]
        query = f'subscription {{ it: {table}Changes(since: "{now}" {arguments}) {{ {selection} }} }}'
        with self.follow(query) as receive:
            yield receive

    @contextlib.contextmanager
    def follow(self, query, operation="1"):
        with self.socket() as socket:
            socket.send(json.dumps({"type": "connection_init", "payload": self.headers}))
            assert json.loads(socket.recv(TIMEOUT_S)) == {"type": "connection_ack"}
            socket.send(json.dumps({"type": "subscribe", "id": operation, "payload": {"query": query}}))

            def receive():
                message = json.loads(socket.recv(TIMEOUT_S))
                assert message["type"] == "next", message
                return message["payload"]["data"]["it"]

            yield receive


def column(connection, name):
    return [edge["node"][name] for edge in connection["edges"]]
