"""Buckets over HTTP, and their events."""

import contextlib
import gzip
import hashlib
import http.client
import json
import os
import subprocess
import unittest
from urllib.parse import quote

from harness import (
    EBLA,
    TIMEOUT_S,
    Dev,
    shared,
    wait,
)

CHUNK = 256 << 10
DATA = os.urandom(5 * CHUNK + 17)
BYTES = "application/octet-stream"
POLICY = "default-src 'none'; style-src 'unsafe-inline'; sandbox"


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def tag(data):
    return f'"{sha256(data)}"'


def with_tokens():
    return Dev("--auth", "required")


def server():
    return shared(with_tokens)


class Http(unittest.TestCase):
    def setUp(self):
        self.bucket, self.secret = sha256(self.id().encode())[:8], server().token_file.read_text().strip()
        self.ask("POST /v1/tables", json.dumps({"name": self.bucket, "shape": "files"}))

    def send(self, request, body=None, **headers):
        method, path = request.split(" ")
        connection = http.client.HTTPConnection(server().web, timeout=TIMEOUT_S)
        self.addCleanup(connection.close)
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        path = path if path.startswith("/") else f"/v1/tables/{self.bucket}/{path}"
        connection.request(method, path, body, {"authorization": f"Bearer {self.secret}", **headers})
        return connection

    def ask(self, request, body=None, status=200, **headers):
        with contextlib.closing(self.send(request, body, **headers)) as connection:
            response = connection.getresponse()
            response.body = response.read()
        self.assertEqual(response.status, status, (request, headers, response.body[:300]))
        return response

    def json(self, *arguments, **options):
        return json.loads(self.ask(*arguments, **options).body)

    def listed(self, path):
        *entries, last = map(json.loads, self.ask(f"GET {path}").body.splitlines())
        return entries + (self.listed(last["next"]) if last["next"] else [])

    def names(self, path):
        return [entry.get("path") or entry["folder"] for entry in self.listed(path)]

    def interrupt(self, path):
        """Leaves an upload of two chunks."""
        with contextlib.closing(self.send(f"PUT {path}", DATA[: 2 * CHUNK + 5], content_length=len(DATA))):
            return wait(lambda: [each for each in self.listed("uploads") if each["bytes"] == 2 * CHUNK])[0]

    def test_files_of_every_size_come_back(self):
        for size in [0, 1, 16385, CHUNK, CHUNK + 1, len(DATA)]:
            data = DATA[:size]
            for body, coding in [(data, "identity"), (iter([data]), "identity"), (gzip.compress(data), "gzip")]:
                stored = self.json("PUT files/a.png", body, content_encoding=coding)
                self.assertEqual((stored["sha256"], stored["content_type"]), (sha256(data), "image/png"))
                self.assertEqual(self.ask("GET files/a.png").body, data)
            head = self.ask("HEAD files/a.png", range="bytes=0-0").headers
            self.assertEqual((head["content-length"], head["etag"]), (str(size), tag(data)))
        self.assertEqual([self.json("DELETE files/a.png")["deleted"] for _ in range(2)], [True, False])
        self.assertEqual(self.json("GET files/a.png", status=404)["reason"], "FILE_NOT_FOUND")
        self.assertEqual(self.ask(f"GET files/a.png?at={stored['ts']}").body, DATA)
        self.assertEqual(self.names(f"files?at={stored['ts']}&limit=1"), ["a.png"])

    def test_metadata_is_stored(self):
        self.ask("PUT files/a?ack=in-sync", b"x", ebla_meta="By=Ren%C3%A9+B&a=", content_type="text/html")
        file = self.json("GET files/a?describe=true")
        self.assertEqual((file["meta"], file["content_type"]), ({"By": "René B", "a": ""}, "text/html"))
        for meta in ["a", "a=%0A", "a=%FF", "=b", "a=" + "x" * 9000]:
            self.ask("PUT files/a", b"x", 400, ebla_meta=meta)

    def test_paths_are_stored_as_given(self):
        paths = ["..", "a/../b", "a//b", "/a", "a/", "a%2Fb", "a:add", "a+b", "a b", "a\\b", "\xe9", "e\u0301", "-"]
        for path in paths:
            self.ask(f"PUT files/{quote(path, safe='/:+')}", path.encode())
            for form in ["", "-?path="]:
                self.assertEqual(self.ask(f"GET files/{form}{quote(path, safe='')}").body, path.encode())
        self.assertEqual(self.names("files?limit=2"), sorted(paths))
        self.assertIn("&at=", json.loads(self.ask("GET files?limit=1").body.splitlines()[-1])["next"])
        self.assertEqual(self.names("files?prefix=a/&folders=true&limit=1"), ["a/", "a/../", "a//"])
        for path in ["%00", "%FF", "x" * 1025, "-?path="]:
            self.ask(f"PUT files/{path}", b"x", 400)

    def test_ranges(self):
        self.ask("PUT files/a", DATA)
        size = len(DATA)
        ranges = {"0-0": (0, 1), f"9-{CHUNK}": (9, CHUNK + 1), "5-": (5, size), "-3": (size - 3, size)}
        for text, (start, end) in {**ranges, f"-{size + 1}": (0, size), f"1-{10**30}": (1, size)}.items():
            part = self.ask("GET files/a", status=206, range=f"bytes={text}", if_range=tag(DATA))
            self.assertEqual(part.headers["content-range"], f"bytes {start}-{end - 1}/{size}")
            self.assertEqual(part.body, DATA[start:end])
        for text in ["bytes=-0", f"bytes={size}-"]:
            refused = self.ask("GET files/a", status=416, range=text)
            self.assertEqual(refused.headers["content-range"], f"bytes */{size}")
            self.ask("GET files/a", status=304, range=text, if_none_match=tag(DATA))
        for text in ["bytes=0-1,5-6", "bytes=5-1", "lines=0-1", "bytes=-", "bytes=+1-"]:
            self.assertEqual(self.ask("GET files/a", range=text).body, DATA)
        for other in [tag(b""), f"W/{tag(DATA)}", "Sat, 01 Jan 2000 00:00:00 GMT"]:
            self.assertEqual(self.ask("GET files/a", range="bytes=0-0", if_range=other).body, DATA)
        self.ask("PUT files/a", b"")
        self.ask("GET files/a", range="bytes=-1")
        self.ask("GET files/a", status=416, range="bytes=0-")

    def test_conditions_and_caches(self):
        self.ask("PUT files/a", b"1", 412, if_match="*")
        self.ask("PUT files/a", b"1", if_none_match="*")
        for request in ["PUT files/a", "DELETE files/a", "GET files/a", "HEAD files/a"]:
            for other in [tag(b"2"), '"x"']:
                self.ask(request, status=412, if_match=other)
            self.ask(request, status=412, if_unmodified_since="Sat, 01 Jan 2000 00:00:00 GMT")
        self.ask("PUT files/a", b"2", 412, if_none_match=tag(b"1"))
        self.ask("PUT files/a", b"2", if_match=f'"x", {tag(b"1")}')
        for query, cache in [("", "no-cache"), (f"?sha256={sha256(b'2')}", "max-age=31536000, immutable")]:
            for status, known in [(200, b"1"), (304, b"2")]:
                headers = self.ask(f"GET files/a{query}", status=status, if_none_match=tag(known)).headers
                self.assertEqual(headers["cache-control"], f"private, {cache}")
                self.assertEqual(headers["content-security-policy"], POLICY)
        stale = self.ask(f"GET files/a?sha256={sha256(b'1')}", status=404)
        self.assertEqual(stale.headers["cache-control"], "private, no-cache")
        self.ask("DELETE files/a", if_match=tag(b"2"))

    def test_only_safe_types_are_sent(self):
        safe = {"IMAGE/PNG": "image/png", "video/mp4;a=b,text/html": "video/mp4"}
        safe['text/plain; Charset="UTF-8"'] = "text/plain; charset=utf-8"
        safe["text/plain;charset=x,text/javascript"] = "text/plain"
        others = ["", "text/html", "text/javascript", "text/css", "video/x+xml", "audio/x,text/html", "image/png,a/b"]
        for stored in [*safe, *others]:
            self.ask("PUT files/a", b"x", content_type=stored)
            headers = self.ask("GET files/a").headers
            self.assertEqual(headers.get_all("content-type"), [safe.get(stored, BYTES)])
            self.assertEqual(headers.get_content_disposition(), "inline" if stored in safe else "attachment")
            self.assertEqual(headers["x-content-type-options"], "nosniff")
        path = quote('a/..\\.é"\r\n;b')
        self.ask(f"PUT files/{path}", b"x")
        disposition = self.ask(f"GET files/{path}").headers["content-disposition"]
        self.assertEqual(disposition, "attachment; filename=\"_____b\"; filename*=UTF-8''%C3%A9___%3Bb")

    def test_a_retry_with_an_idempotency_key_gets_the_first_answer(self):
        absent = {"if_none_match": "*"}
        for method, body, headers in ("PUT", b"small", absent), ("PUT", DATA, absent), ("DELETE", None, {}):
            first = self.json(f"{method} files/a", body, idempotency_key="k", **headers)
            self.ask("PUT files/a", b"other")
            self.assertEqual(self.json(f"{method} files/a", body, idempotency_key="k", **headers), first)
            self.assertEqual(self.ask("GET files/a").body, b"other")
            self.ask("DELETE files/a")
        self.ask("PUT files/a", b"another write", idempotency_key="k")
        self.assertEqual(self.ask("GET files/a").body, b"another write")
        unless = {"if_none_match": json.dumps(sha256(b"x"))}
        for key, status in ("k", 200), ("k", 200), ("new", 412):
            self.ask("PUT files/a", b"x", status, idempotency_key=key, **unless)
        wait(lambda: not self.listed("uploads"))

    def test_an_upload_resumes_or_is_aborted(self):
        path = f"files/a?sha256={sha256(DATA)}"
        self.ask("PUT files/a", b"old")
        self.interrupt("files/a")
        wait(lambda: not self.listed("uploads"))
        abort = f"DELETE uploads/a?upload={self.interrupt(path)['upload']}"
        self.ask(abort, status=204)
        self.assertEqual(self.listed("uploads"), [])
        self.assertEqual(self.json(f"PUT {path}", DATA[::-1], 400)["reason"], "HASH_MISMATCH")
        self.interrupt(path)
        self.assertEqual(self.ask("GET files/a").body, b"old")
        self.ask("PUT files/a?offset=1", b"x", 400)
        offset = self.json(f"PUT {path}&offset={len(DATA)}", b"", 400)["offset"]
        self.assertEqual(self.json(f"PUT {path}&offset={offset}", DATA[offset:])["sent_bytes"], len(DATA) - 2 * CHUNK)
        self.assertEqual(self.ask("GET files/a").body, DATA)

    def test_an_early_answer_reaches_every_client(self):
        data = DATA * 12
        self.ask("PUT files/a", data)
        self.ask("PUT files/a", status=413, content_length=(32 << 30) + 1)
        for sender in [{"body": data}, {"expect": "100-continue", "content_length": len(data)}]:
            self.ask("PUT files/a", status=412, if_none_match="*", **sender)
            self.assertTrue(self.json(f"PUT files/a?sha256={sha256(data)}", **sender)["unchanged"])

    def test_a_download_has_one_version_or_breaks(self):
        data = DATA * 30
        self.ask("PUT files/a", data)
        first, second = (self.send("GET files/a").getresponse() for _ in range(2))
        self.ask("PUT files/a", b"new")
        self.assertEqual(sha256(first.read()), sha256(data))
        self.ask(f"DELETE /v1/tables/{self.bucket}")
        wait(lambda: self.ask("GET files/a", status=404))
        self.assertRaises(http.client.IncompleteRead, second.read)

    def test_routes_refuse_other_shapes(self):
        table = f"/v1/tables/{self.bucket}"
        requests = dict.fromkeys(["GET rows", "GET rows/a", "PUT rows/a", "DELETE rows/a"])
        requests |= {"POST rows/a:add": "1", f"POST {table}:load?format=csv": "key,value\na,b\n"}
        requests[f"POST {table}:write"] = '[{"type":"delete","key":"a"}]'
        for shape in ["rows", "wide"]:
            server().ebla("table", "create", shape, "--shape", shape)
            requests |= dict.fromkeys([f"GET /v1/tables/{shape}/files", f"PUT /v1/tables/{shape}/files/a"])
        for request, body in requests.items():
            self.assertEqual(self.json(request, body, 409)["reason"], "WRONG_SHAPE")

    def test_a_token_keeps_to_its_prefix(self):
        self.secret = server().ebla("token", "create", "ann", "--allow", f"read,write {self.bucket}/ann/")["secret"]
        self.ask("PUT files/ann/a", DATA)
        self.assertEqual(self.ask("GET files/ann/a").body, DATA)
        self.assertEqual(self.names("files?prefix=ann/&folders=true&limit=1"), ["ann/a"])
        self.assertEqual(self.names("uploads?prefix=ann/"), [])
        self.assertEqual(next(self.events("prefix=ann/&snapshot=true"))[1]["path"], "ann/a")
        self.assertEqual([table["shape"] for table in self.json("GET /v1/tables")], ["files"])
        for request in ["GET files", "GET uploads", "GET watch", "GET files/b", "PUT files/b", "DELETE files/b"]:
            self.ask(request, status=403)

    def events(self, query, **headers):
        """Ids and changes."""
        for line in self.send(f"GET watch?{query}", **headers).getresponse():
            if line.startswith(b"id: "):
                token = line[4:].strip().decode()
            elif line.startswith(b"data: ") and b'"resolved"' not in line:
                yield token, json.loads(line[6:])

    def test_events_tell_of_files_and_resume(self):
        since = self.json("PUT files/before", b"x")["ts"]
        self.ask("PUT files/a", DATA)
        token, event = next(self.events(f"since={since}"))
        self.assertEqual(event, {"type": "set", **self.listed("files")[0]})
        deleted = {"type": "delete", "path": "a", "ts": self.json("DELETE files/a")["ts"]}
        self.assertEqual(next(self.events("", last_event_id=token))[1], deleted)
        command = [EBLA, "--endpoints", server().master, *server().flags, "-o", "jsonl", "watch", self.bucket]
        with subprocess.Popen([*command, "--since", token], stdout=subprocess.PIPE) as watch:
            printed = next(json.loads(line) for line in watch.stdout if b'"resolved"' not in line)
            watch.kill()
        self.assertEqual(printed, {**deleted, "token": printed["token"]})
