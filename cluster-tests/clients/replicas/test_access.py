"""TLS, encryption, access tokens and users' JSON Web Tokens."""

import json
import math
import ssl
import time
from pathlib import Path

import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from websockets.sync.client import connect

from harness import TIMEOUT_S, Client, Dev, before_expiry, directory, end, master_key, meanwhile, wait
from replicas.devices import Proxy, WithTable

ISSUER = "https://id.example.com"
KEY, OTHER_KEY = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))


def private_file(text):
    path = Path(directory(), "file")
    path.touch(0o600)
    path.write_text(text)
    return path


class Access(WithTable):
    scheme = "https"

    @classmethod
    def setUpClass(cls):
        cls.db = Dev("--secure", *master_key())
        cls.ca = "--tls-ca", cls.db.ca

    def setUp(self):
        self.create("--encrypt")
        self.file = private_file("")
        self.ann = self.device(flags=(*self.ca, "--token-file", self.file))

    def use(self, token):
        private_file(token).replace(self.file)

    def token(self, name, rights="read,write"):
        return self.db.ebla("token", "create", name, "--allow", f"{rights} {self.table}/ann/")["secret"]

    def trust_issuer(self, *limits):
        keys = private_file(json.dumps({"keys": [jwt.algorithms.ECAlgorithm.to_jwk(KEY.public_key(), as_dict=True)]}))
        flags = "--jwt-keys", keys, "--issuer", ISSUER, "--audience", self.table
        self.remote("token create", *flags, *limits, "--allow", f"read,write {self.table}/{{sub}}/")

    def signed(self, key=KEY, algorithm="ES256", life=3600, **claims):
        claims = {"iss": ISSUER, "aud": self.table, "sub": "ann", "exp": math.ceil(time.time()) + life, **claims}
        return jwt.encode(claims, key and jwt.Key.load(key, algorithm), algorithm)

    def denied(self, reason="UNAUTHENTICATED"):
        self.assertEqual((self.ann.refused("sync"), self.ann.status()), ((reason, 1), ("denied", 1)))

    def test_conditions_work_on_encrypted_values(self):
        self.use(secret := self.token("sealed"))
        for value in "first", "confidential":
            self.ann.do(f"set ann/a {value}")
            self.agree({"ann/a": value}, self.ann)
        self.ann.do("set ann/b mine")
        self.remote("set", "ann/b", "theirs")
        self.ann.sync(conflicts=1)
        self.assertFalse(any(secret.encode() in file.read_bytes() for file in self.ann.dir.iterdir()))

    def test_a_sync_needs_the_ca_and_a_token(self):
        self.assertIn("TLS", self.device().refusal("sync")["message"])
        self.assertEqual(self.device(flags=self.ca).refused("sync"), ("UNAUTHENTICATED", 1))

    def test_lost_rights_keep_the_pending_writes(self):
        self.use(self.token("first"))
        follower = self.follow(self.ann)
        self.db.ebla("token", "revoke", "first")
        self.assertEqual(follower.wait(TIMEOUT_S), 1)
        self.ann.do("add ann/n 1")
        self.denied()
        self.use(self.token("reader", "read"))
        self.denied("PERMISSION_DENIED")
        self.agree({}, self.device("--read-only", flags=self.ann.flags))
        self.use(self.token("second"))
        self.agree({"ann/n": 1}, self.ann)

    def test_a_push_above_the_quota_of_a_second_passes_and_is_paid_for(self):
        limited = "--allow", f"read,write {self.table}/ann/", "--bytes-per-second", "100KB"
        self.use(self.db.ebla("token", "create", "slow", *limited)["secret"])
        self.ann.ebla("set", "ann/a", "--file", "-", input="v" * 200_000)
        began = time.monotonic()
        self.assertEqual(self.ann.sync()["pushed"], 1)
        self.ann.sync()
        # The value travels both ways, and the first second is free.
        self.assertGreater(time.monotonic() - began, 3)

    def test_a_bad_jwt_keeps_the_pending_writes(self):
        self.trust_issuer()
        self.ann.do("add ann/n 1")
        forged = {"key": OTHER_KEY}, {"key": None, "algorithm": "none"}, {"key": "k" * 32, "algorithm": "HS256"}
        claims = {"life": -60}, {"exp": None}, {"aud": "other"}, {"iss": "other"}, {"sub": "ann/n"}, {"sub": ""}
        for fault in *forged, *claims:
            with self.subTest(str(fault)):
                self.use(self.signed(**fault))
                self.denied()
        for user in "bob", "an", "*":
            self.use(self.signed(sub=user))
            self.denied("PERMISSION_DENIED")
        self.use(self.signed())
        self.agree({"ann/n": 1}, self.ann)

    def test_a_jwt_reaches_only_its_prefix_in_any_call(self):
        self.trust_issuer()
        self.use(self.signed())
        user = Client(self.db.master, *self.ann.flags)
        user.ebla("set", self.table, "ann/a", 1)
        self.assertEqual(user.refusal("get", self.table, "bob/a")["reason"], "PERMISSION_DENIED")
        for prefix in "", "ann", "bob/":
            reader = self.device("--read-only", prefix=prefix, flags=user.flags)
            self.assertEqual((reader.refused("sync"), reader.rows()), (("PERMISSION_DENIED", 1), {}))

    def test_a_follower_outlives_its_jwt_only_with_a_new_one(self):
        self.trust_issuer()
        file, followers = private_file(""), []
        stale = self.device(flags=(*self.ca, "--token-file", file))

        def follow_both(life):
            while followers:
                end(followers.pop())
            self.use(short := self.signed(life=life))
            file.write_text(short)
            followers.extend(map(self.follow, (self.ann, stale)))
            self.use(self.signed())

        before_expiry(follow_both)
        renewed, expiring = followers
        self.assertEqual((expiring.wait(TIMEOUT_S), stale.status()), (1, ("denied", 0)))
        self.ann.do("add ann/n 1")
        self.shows(self.ann, {"ann/n": 1})
        self.remote("token revoke")
        self.assertEqual((renewed.wait(TIMEOUT_S), self.ann.status()), (1, ("denied", 0)))

    def test_a_slow_sync_outlives_its_jwts_in_both_directions(self):
        self.trust_issuer()
        self.fill(rows := {"ann/a": "a" * 2_000_000, "ann/b": "b" * 100_000})
        self.ann.ebla("set", "ann/c", "--file", "-", input="c" * 2_000_000)
        self.ann.do("delete ann/c --overwrite")
        # Each large value takes longer than a JWT lives.
        url = Proxy(self.db.web, rate=350_000).url.replace("http", "https")
        self.use(self.signed(life=4))
        with meanwhile(lambda: self.use(self.signed(life=4)), pause_s=0.2):
            self.assertEqual(self.ann.sync("--url", url)["pushed"], 2)
        self.assertEqual(self.ann.rows(), rows)

    def frozen(self, token):
        """Begins a first sync that acknowledges nothing. Returns its messages."""
        context = ssl.create_default_context(cafile=self.ca[1])
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        socket = self.enterContext(connect(f"wss://{self.db.web}/v1/tables/{self.table}/replica", proxy=None, ssl=context))
        hello = {"type": "hello", "version": 1, "prefix": "ann/", "id": None, "cursor": None, "read_only": True}
        socket.send(json.dumps({**hello, "token": token}))
        # Less than the interval of pings, each of which would begin the wait again.
        messages = iter(lambda: json.loads(socket.recv(25)), None)
        return (message.get("reason", message["type"]) for message in messages if message["type"] != "welcome")

    def test_a_stalled_socket_counts_as_a_connection_and_ends_with_its_jwt(self):
        self.trust_issuer("--connections", 4)
        self.fill({f"ann/{number}": "v" * 10_000 for number in range(200)})
        sockets = [self.frozen(self.signed(life=8)) for _ in range(5)]
        answers = list(map(next, sockets))
        self.assertEqual(sorted(answers), ["RATE_LIMITED"] + ["update"] * 4)
        self.assertIn("UNAUTHENTICATED", sockets[answers.index("update")])
        wait(lambda: next(self.frozen(self.signed())) == "update")

    def test_stalled_syncs_of_one_user_block_nobody(self):
        self.trust_issuer()
        self.fill({f"{user}/{number}": "v" * 10_000 for user in ("ann", "bob") for number in range(200)})
        sockets = [self.frozen(self.signed(jti=str(number))) for number in range(10)]
        self.assertEqual(sorted(map(next, sockets)), ["OVERLOADED"] * 2 + ["update"] * 8)
        for user in "bob", "ann":
            self.use(self.signed(sub=user))
            self.assertEqual(self.device(prefix=f"{user}/", flags=self.ann.flags).sync()["pulled"], 200)
