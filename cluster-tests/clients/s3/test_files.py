"""Buckets, files and lists. A name such as seaweedfs-8287 is a bug report of another server."""

import hashlib
import os

from s3.buckets import MIB, Case, code


class Buckets(Case):
    def test_only_an_empty_bucket_is_deleted(self):
        self.s3.put_object(Key="a")
        self.s3.create_bucket()
        self.assertEqual(code(self.s3.delete_bucket), "BucketNotEmpty")
        self.assertNotIn("Status", self.s3.get_bucket_versioning())
        self.assertIsNone(self.s3.get_bucket_location()["LocationConstraint"])
        self.s3.delete_object(Key="a")
        self.s3.delete_bucket()
        self.assertEqual(code(self.s3.put_object, Key="a"), "NoSuchBucket")
        self.s3.create_bucket()
        self.s3.put_object(Key="a")

    def test_other_tables_are_out_of_reach(self):
        for name, flags in ("rows", []), ("wide", ["--shape", "wide"]):
            self.cluster.ebla("table", "create", name, *flags)
            for call in self.s3.delete_bucket, self.s3.list_objects_v2:
                self.assertEqual(code(call, Bucket=name), "NoSuchBucket")
            for call in self.s3.put_object, self.s3.get_object, self.s3.delete_object:
                self.assertEqual(code(call, Bucket=name, Key="a"), "NoSuchBucket")
            self.assertEqual(code(self.s3.create_bucket, Bucket=name), "BucketAlreadyExists")
            self.assertEqual(self.s3.client.list_buckets(Prefix=name)["Buckets"], [])


class Files(Case):
    def test_sizes_around_a_row_and_a_chunk(self):
        for size in 0, 1, 16384, 16385, 262144, 262145, MIB + 1:
            data = os.urandom(size)
            self.assertEqual(self.s3.put_object(Key="a", Body=data)["ETag"], f'"{hashlib.md5(data).hexdigest()}"')
            self.assertEqual(self.s3.read("a"), data)
            self.assertEqual(self.s3.read("a", Range="bytes=-7"), data[-7:])
            self.assertEqual(code(self.s3.get_object, Key="a", Range=f"bytes={size}-"), "InvalidRange")
        self.assertEqual(self.s3.read("a", Range="bytes=262140-600000"), data[262140:600001])

    def test_the_commands_share_the_files(self):
        self.cluster.ebla("table", "create", "My_Files", "--shape", "files")
        self.cluster.ebla("file", "put", "My_Files", "a", "-", "--meta", "k=v", "--meta", "a b=c", input="hello")
        head = self.s3.head_object(Bucket="My_Files", Key="a")
        self.assertEqual(head["ETag"], f'"{hashlib.sha256(b"hello").hexdigest()[:32]}-1"')
        self.assertEqual((head["Metadata"], head["MissingMeta"]), ({"k": "v"}, 1))
        self.s3.copy_object(Key="b", CopySource="My_Files/a")
        self.assertEqual(self.cluster.output("file", "get", self.bucket, "b"), b"hello")

    def test_headers_are_stored_copied_and_replaced(self):
        headers = {"ContentType": "text/html", "CacheControl": "max-age=5", "Metadata": {"a": "b  c"}}
        etag = self.s3.put_object(Key="a", Body=b"<script>", **headers)["ETag"]
        # `aws s3 cp` sends this directive.
        self.s3.copy_object(Key="b", CopySource=f"{self.bucket}/a", AnnotationDirective="EXCLUDE")
        self.assertLessEqual(headers.items(), self.s3.head_object(Key="b").items())
        self.s3.copy_object(Key="b", CopySource=f"{self.bucket}/b", MetadataDirective="REPLACE")
        head = self.s3.head_object(Key="b")
        self.assertEqual((head["ETag"], head["Metadata"], head.get("CacheControl")), (etag, {}, None))
        sent = self.raw("GET", "a?response-cache-control=no-store").headers
        self.assertEqual((sent["cache-control"], sent["x-content-type-options"]), ("no-store", "nosniff"))
        self.assertIn("sandbox", sent["content-security-policy"])
        self.assertEqual(code(self.s3.put_object, Key="a", Metadata={"a": "b" * 9000}), "MetadataTooLarge")

    def test_conditions(self):
        old = self.s3.put_object(Key="a", Body=b"old", IfNoneMatch="*")["ETag"]
        new = self.s3.put_object(Key="a", Body=b"new", IfMatch=old)["ETag"]
        self.assertEqual(code(self.s3.put_object, Key="a", IfNoneMatch="*"), "PreconditionFailed")
        for call in self.s3.put_object, self.s3.get_object, self.s3.delete_object:
            self.assertEqual(code(call, Key="a", IfMatch=old), "PreconditionFailed")
        self.assertEqual(code(self.s3.get_object, Key="a", IfNoneMatch=f"{old}, W/{new}"), "304")
        modified = self.s3.head_object(Key="a")["LastModified"]
        self.assertEqual(code(self.s3.get_object, Key="a", IfModifiedSince=modified), "304")
        for etag, data in (old, b"new"), (new, b"ew"):
            self.assertEqual(self.raw("GET", "a", headers={"range": "bytes=1-", "if-range": etag}).data, data)

    def test_what_is_not_served_changes_nothing(self):
        self.s3.put_object(Key="a", Body=b"old", ACL="private", StorageClass="STANDARD")
        for name, value in {
            "ACL": "public-read",
            "Tagging": "a=b",
            "ServerSideEncryption": "AES256",
            "ObjectLockLegalHoldStatus": "ON",
            "StorageClass": "GLACIER",
            "WriteOffsetBytes": 3,
        }.items():
            self.assertEqual(code(self.s3.put_object, Key="a", **{name: value}), "NotImplemented")
        for method in "PUT", "DELETE":
            for target in "a?acl", "a?tagging", "a?renameObject", "a?versionId=1", "a?partNumber=1", "?policy":
                self.assertEqual(self.raw(method, target).error, "NotImplemented")
        self.assertEqual(self.raw("POST", "", b"x", {"content-type": "multipart/form-data; boundary=x"}).status, 501)
        errors = self.s3.delete_objects(Delete={"Objects": [{"Key": "a", "VersionId": "1"}]})["Errors"]
        self.assertEqual(errors[0]["Code"], "NotImplemented")
        self.assertEqual(self.s3.read("a", VersionId="null"), b"old")


class Lists(Case):
    def check(self, expected, after="", **options):
        for call, marker in (
            ("list_objects", "Marker"),
            ("list_objects_v2", "StartAfter"),
            ("list_object_versions", "KeyMarker"),
        ):
            for size in 1, 1000:
                pages = self.s3.pages(call, size, **{marker: after}, **options)
                self.assertEqual(
                    sorted(pages.search("[Contents[].Key, Versions[].Key, CommonPrefixes[].Prefix][] | [?@]")), expected
                )

    def test_keys_are_kept_as_given(self):
        keys = sorted(
            [
                "a b",
                "a+b",
                "a%20b",
                "a/../b",
                "/a",
                "a//b",
                "a/",
                "a",
                "a\\b",
                "\xe9",
                "e\u0301",
                "<&>",
                " a ",
                " ",
                "a\r\nb",
                "a?b#c",
                "x" * 1024,
            ]
        )
        for key in keys:
            self.s3.put_object(Key=key, Body=key.encode())
            self.s3.copy_object(Key=key, CopySource={"Bucket": self.bucket, "Key": key}, MetadataDirective="REPLACE")
        self.assertEqual([self.s3.read(key).decode() for key in keys], keys)
        self.check(keys)  # seaweedfs-5119
        deleted = self.s3.delete_objects(Delete={"Objects": [{"Key": key} for key in keys]})["Deleted"]
        self.assertEqual([entry["Key"] for entry in deleted], keys)
        self.check([])

    def test_prefixes_markers_and_folders(self):
        keys = ["d/a/1", "d/a/2", "d/a0", "d/ab/x/y/3"]
        for key in keys:
            self.s3.put_object(Key=key)
        self.check(keys, Prefix="d/a")  # seaweedfs-8287, seaweedfs-10656
        self.check(keys[:2], Prefix="d/a/")  # seaweedfs-8599
        self.check(keys[3:], Prefix="d/ab/")  # seaweedfs-8347
        self.check(keys[:2], after="d", Prefix="d/a/")  # seaweedfs-11321
        self.check(["d/a/", "d/a0", "d/ab/"], Prefix="d/", Delimiter="/")  # seaweedfs-7938
        self.s3.delete_object(Key=keys[3])
        self.s3.create_multipart_upload(Key=keys[3])
        self.check(["d/a/", "d/a0"], Prefix="d/", Delimiter="/")  # seaweedfs-10416
