"""Requests as other clients write them. Every request goes to the port's address, whatever its `Host` says."""

import gzip
import os
import tempfile
import unittest
from pathlib import Path
from urllib.parse import quote_plus, urlsplit

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials

from harness import (
    Dev,
    master_key,
)
from s3.buckets import Case, InBucket, code, names, send


def follow(cluster, method, url, body=None, headers=()):
    host = urlsplit(url).netloc
    return send(method, f"http://{cluster.s3}{url.split(host, 1)[1]}", body, {**dict(headers), "host": host})


def signed(cluster, method, url, body=b"", keys=("ebla", "ebla")):
    request = AWSRequest(method, url, data=body)
    S3SigV4Auth(Credentials(*keys), "s3", "us-east-1").add_auth(request)
    return follow(cluster, method, request.url, body, request.headers)


def client(url, region="us-east-1", secret="ebla", **options):
    keys = {"aws_access_key_id": "ebla", "aws_secret_access_key": secret}
    return boto3.client("s3", region, endpoint_url=url, config=Config(**options), **keys)


class Hosts(Case):
    def test_the_host_names_the_bucket(self):
        other, key = f"{next(names)}.dotted", f"{self.bucket}/a"
        self.s3.put_object(Key="a", Body=b"kept")
        for domain in "localhost:7490", "s3.example.", "s3.localhost":
            url = f"http://{other}.{domain}"
            self.assertEqual(signed(self.cluster, "PUT", f"{url}/{key}").error, "NoSuchBucket")
            self.assertEqual(signed(self.cluster, "PUT", f"{url}/").status, 200)
            self.assertEqual(signed(self.cluster, "PUT", f"{url}/{key}", b"new").status, 200)
            self.assertEqual(self.s3.read(key, Bucket=other), b"new")
            for path in key, "":
                self.assertEqual(signed(self.cluster, "DELETE", f"{url}/{path}").status, 204)
            self.assertEqual(signed(self.cluster, "GET", f"http://{domain}/{key}").data, b"kept")

    def test_links_have_either_style(self):
        self.s3.put_object(Key="a b/../c", Body=b"new")
        for version in "s3", "s3v4":
            signer = client("http://s3.example", signature_version=version, s3={"addressing_style": "virtual"})
            link = signer.generate_presigned_url("get_object", {"Bucket": self.bucket, "Key": "a b/../c"})
            self.assertEqual(follow(self.cluster, "GET", link).data, b"new")
        link = self.cluster.ebla("file", "link", self.bucket, "a b/../c", "--s3", "http://files.localhost")["url"]
        self.assertNotIn("/../", link)
        self.assertEqual(follow(self.cluster, "GET", link).data, b"new")


class UnknownHosts(unittest.TestCase):
    def test_a_secret_key_works_under_any_name_that_is_not_ambiguous(self):
        cluster = Dev("--secure", *master_key())
        for name in "media", "other":
            cluster.ebla("table", "create", name, "--shape", "files")
        keys = "app", cluster.ebla("token", "create", "app", "--s3", "--allow=read,write")["secret"]
        for method, target, error in [
            ("PUT", "files.shop.test/media/a", None),
            ("DELETE", "other.shop.test/media/a", "InvalidRequest"),
            ("DELETE", "media.shop.test/media/a", "InvalidRequest"),
            ("GET", "media.shop.test/media/a", "InvalidRequest"),
            ("PUT", "files.shop.test/files", "InvalidRequest"),
        ]:
            self.assertEqual(signed(cluster, method, f"http://{target}", keys=keys).error, error, target)


class Keys(Case):
    def delete(self, key, start="", encoding="utf-8"):
        xml = f'{start}<Delete xmlns:s="a"><s:Object><Key>{key}</Key></s:Object></Delete>'
        return self.raw("POST", "?delete", xml.encode(encoding))

    def test_every_form_of_xml(self):
        self.s3.put_object(Key="a")
        for key, *xml in [
            ("a\U0001f389\U0001f389", "a&#127881;&#x1F389;"),
            ("a&amp;<", "a<![CDATA[&amp;<]]>"),
            ("a&lt;'", "a&#38;lt;<!-- b -->&apos;"),
            (" a\r\n\x01", " a&#13;\r\n&#1;"),
            ("a%20+", "a%20+", "\ufeff"),
            ("a\xc3\xa9", "a\xc3\xa9", '<?xml version="1.0" encoding="ISO-8859-1"?>', "latin-1"),
            ("a\xe9", "a\xe9", "", "utf-16"),
        ]:
            self.s3.put_object(Key=key)
            self.assertIsNone(self.delete(*xml).error, xml)
            self.assertEqual([file["Key"] for file in self.s3.list_objects_v2()["Contents"]], ["a"])
        for xml in ["a&b;"], ["a&#xD800;"], ["a<b/>"], ["a<![CDATA["], ["a&"], ["a", "<!DOCTYPE Delete>"]:
            self.assertEqual(self.delete(*xml).error, "MalformedXML", xml)

    def test_the_source_of_a_copy(self):
        keys = "a b", "a+b", "a%20b", "a?versionId=null", "/a//\xe9"
        for key in keys:
            self.s3.put_object(Key=key, Body=key.encode())
        for key in keys:
            self.raw("PUT", "copy", headers={"x-amz-copy-source": quote_plus(f"{self.bucket}/{key}")})
            self.assertEqual(self.s3.read("copy"), key.encode())


class Defaults(Case):
    def test_any_region(self):
        s3 = InBucket(client(self.url, "US", signature_version="s3v4"), self.bucket)
        s3.put_object(Key="a +\xe9", Body=b"new", Metadata={"a": "b  c"})
        self.assertEqual(s3.list_objects_v2(Prefix="a +")["KeyCount"], 1)
        link = s3.client.generate_presigned_url("get_object", {"Bucket": self.bucket, "Key": "a +\xe9"})
        self.assertEqual(send("GET", link).data, b"new")
        self.assertEqual(send("DELETE", link).error, "SignatureDoesNotMatch")
        self.assertEqual(code(client(self.url, "US", "other").list_buckets), "SignatureDoesNotMatch")

    def test_what_asks_for_nothing_is_served(self):
        self.s3.put_object(Key="a", ACL="bucket-owner-full-control", RequestPayer="requester")
        self.assertEqual(self.raw("GET", "?list-type=2&metadata=true&x-user=ann").status, 200)
        for acl in self.s3.get_bucket_acl(), self.s3.get_object_acl(Key="a"):
            self.assertEqual(acl["Grants"][0]["Grantee"]["Type"], "CanonicalUser")
        self.assertEqual(code(self.s3.get_bucket_policy), "NoSuchBucketPolicy")
        self.assertEqual(code(self.s3.get_bucket_tagging), "NoSuchTagSet")


class Interfaces(Case):
    def http(self, method, *arguments, query="", **options):
        url = f"http://{self.cluster.web}/v1/tables/{self.bucket}/files/a{query}"
        return send(method, url, *arguments, **options)

    def test_a_file_has_one_time(self):
        self.s3.put_object(Key="a")
        [listed] = self.s3.list_objects_v2()["Contents"]
        self.assertEqual(listed["LastModified"], self.s3.head_object(Key="a")["LastModified"])
        time = self.raw("HEAD", "a").headers["last-modified"]
        self.assertEqual(self.http("HEAD").headers["last-modified"], time)
        self.assertEqual(self.http("GET", headers={"if-modified-since": time}).status, 304)

    def test_stored_headers_are_shared(self):
        stored = {"cache-control": "public, max-age=5", "content-disposition": "inline; filename=b"}
        stored["content-encoding"] = "gzip"
        self.raw("PUT", "a", gzip.compress(b"new"), stored)
        described, got = self.cluster.ebla("file", "describe", self.bucket, "a"), self.http("GET")
        self.assertEqual(described["headers"], stored)
        self.assertEqual(got.headers["vary"], "origin, authorization, cookie")
        sent = [got.headers[name] for name in stored]
        self.assertEqual(sent, ["private, max-age=5", "attachment; filename=b", "gzip"])
        for query, language in (f"?sha256={described['sha256']}", "de"), ("", "fr"):
            self.http("PUT", got.data, {"content-language": language}, query=query)
            self.assertEqual(self.s3.head_object(Key="a")["ContentLanguage"], language)

    def test_only_media_keep_their_origin(self):
        for kind in "video/mp4", "text/html", "image/svg+xml", "video/a+xml", "video/mp4,text/html":
            self.s3.put_object(Key="a", ContentType=kind)
            for got in self.raw("GET", "a"), self.http("GET"):
                end = "media-src 'self'; sandbox allow-same-origin" if kind == "video/mp4" else "sandbox"
                self.assertTrue(got.headers["content-security-policy"].endswith(end), kind)

    def test_folder_markers(self):
        for key in "a/", "a/b/", "a/b/c", "a/empty/":
            self.s3.put_object(Key=key)
        with tempfile.TemporaryDirectory() as place:
            Path(place, "stale").touch()
            self.cluster.output("file", "pull", self.bucket, place, "--prefix", "a/", "--delete")
            self.assertEqual(sorted(os.listdir(place)), ["b", "empty"])
            Path(place, "empty").rmdir()
            self.cluster.output("file", "push", self.bucket, place, "--prefix", "a/", "--delete")
        self.assertEqual([file["Key"] for file in self.s3.list_objects_v2()["Contents"]], ["a/", "a/b/", "a/b/c"])
