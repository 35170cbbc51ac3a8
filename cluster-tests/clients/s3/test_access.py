"""Signatures, links, origins and rights."""

import io
import os
import unittest

from harness import (
    Dev,
    master_key,
    wait,
)
from s3.buckets import MIB, ORIGIN, Case, InBucket, code, connect, send


class Signatures(Case):
    def link(self, call, version=None, seconds=60, **options):
        client = connect(self.cluster, signature_version=version)
        return client.generate_presigned_url(call, {"Bucket": self.bucket, "Key": "a +\xe9", **options}, seconds)

    def test_a_request_needs_a_signature(self):
        self.assertEqual(send("GET", f"{self.url}/{self.bucket}").error, "AccessDenied")
        self.assertEqual(code(connect(self.cluster, key="other").list_buckets), "InvalidAccessKeyId")
        self.assertEqual(code(connect(self.cluster, secret="other").list_buckets), "SignatureDoesNotMatch")
        self.assertEqual(code(connect(self.cluster, signature_version="s3").list_buckets), "NotImplemented")

    def test_links_allow_only_what_was_signed(self):
        self.s3.put_object(Key="other")
        for version in None, "s3v4":
            put, get = self.link("put_object", version), self.link("get_object", version)
            self.assertEqual(send("PUT", put, b"new").status, 200)
            self.assertEqual(send("PUT", get, b"bad").status, 403)
            self.assertEqual(send("PUT", put, b"", {"x-amz-copy-source": f"{self.bucket}/other"}).status, 403)
            self.assertEqual(send("PUT", f"{put}&x-amz-copy-source={self.bucket}/other").status, 403)
            self.assertEqual(send("GET", self.link("get_object", version, -5)).status, 403)
            self.assertEqual(send("GET", get).data, b"new")
            typed = self.link("put_object", version, ContentType="a/b", Metadata={"k": "v"})
            self.assertEqual(send("PUT", typed, b"", {"content-type": "a/b", "x-amz-meta-k": "v"}).status, 200)
        self.assertEqual(send("GET", self.link("get_object", "s3v4", 8 * 86400)).status, 403)

    def test_links_of_the_command(self):
        command = ["file", "link", self.bucket, "a b/+%\xe9?", "--s3", self.url]
        self.assertEqual(send("PUT", self.cluster.ebla(*command, "--put")["url"], b"new").status, 200)
        self.assertEqual(send("GET", self.cluster.ebla(*command)["url"]).data, b"new")

    def test_only_allowed_origins_and_hosts_get_answers(self):
        link = self.link("put_object")
        for method in "OPTIONS", "PUT":
            allowed = send(method, link, headers={"origin": ORIGIN})
            self.assertEqual((allowed.status, allowed.headers["access-control-allow-origin"]), (200, ORIGIN))
            other = send(method, link, headers={"origin": "https://other.example"})
            self.assertEqual((other.status, other.headers["access-control-allow-origin"]), (403, None))
        self.assertEqual(send("PUT", link, headers={"host": "other.example"}).status, 403)
        for page, status in (ORIGIN, 200), ("https://other.example", 403):
            image = {"referer": f"{page}/", "sec-fetch-mode": "no-cors", "sec-fetch-site": "cross-site"}
            self.assertEqual(send("GET", self.link("get_object"), headers=image).status, status)


class Rights(unittest.TestCase):
    def test_a_key_has_the_rights_of_its_token(self):
        cluster = Dev("--secure", *master_key())
        cluster.ebla("table", "create", "media", "--shape", "files", "--encrypt")
        cluster.ebla("file", "put", "media", "us/a", "-", input="hidden")

        def holder(name, *flags):
            return InBucket(connect(cluster, name, cluster.ebla("token", "create", name, *flags)["secret"]), "media")

        eu, sender = holder("eu", "--s3", "--allow=read,write media/eu/"), holder("in", "--s3", "--allow=write media")
        sender.create_bucket()
        # With TLS, boto3 sends checksums as trailers.
        for data in b"", b"small", os.urandom(9 * MIB):
            sender.upload_fileobj(io.BytesIO(data), Key="eu/a")
            self.assertEqual(eu.read("eu/a"), data)
        self.assertEqual(eu.list_objects_v2(Prefix="eu/")["KeyCount"], 1)
        refusals = [
            code(eu.get_object, Key="us/a"),
            code(eu.put_object, Key="us/a"),
            code(eu.copy_object, Key="eu/b", CopySource="media/us/a"),
            code(eu.list_objects_v2),
            code(eu.create_bucket, Bucket="new"),
            code(eu.delete_bucket),
            code(sender.get_object, Key="eu/a"),
        ]
        self.assertEqual(refusals, ["AccessDenied"] * len(refusals))
        done = eu.delete_objects(Delete={"Objects": [{"Key": "eu/a"}, {"Key": "us/a"}]})
        self.assertEqual((done["Deleted"], done["Errors"][0]["Code"]), ([{"Key": "eu/a"}], "AccessDenied"))
        self.assertEqual(code(holder("plain", "--allow=read media").list_objects_v2), "InvalidAccessKeyId")
        self.assertEqual(code(connect(cluster).list_buckets), "AccessDenied")
        cluster.output("token", "revoke", "eu")
        wait(lambda: code(eu.list_objects_v2, Prefix="eu/") in ("AccessDenied", "InvalidAccessKeyId"))
