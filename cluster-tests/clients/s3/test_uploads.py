"""Bodies, their digests, and multipart uploads. A name such as minio-2934 is a bug report of another server."""

import base64
import hashlib
import io
import os
import socket
import zlib

from harness import (
    wait,
)
from s3.buckets import MIB, SIGNER, Case, code, replicated, send


def crc32(data):
    return base64.b64encode(zlib.crc32(data).to_bytes(4, "big")).decode()


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def streaming(kind, data):
    return {
        "x-amz-content-sha256": f"STREAMING-{kind}",
        "x-amz-decoded-content-length": str(len(data)),
        "content-encoding": "aws-chunked",
    }


class Bodies(Case):
    def setUp(self):
        super().setUp()
        self.s3.put_object(Key="a", Body=b"old")

    def uploads(self):
        return self.cluster.output("-o", "jsonl", "file", "uploads", self.bucket)

    def check_unchanged(self):
        wait(lambda: not self.uploads())
        self.assertEqual(self.s3.read("a"), b"old")

    def test_a_wrong_digest_changes_nothing(self):
        upload = self.s3.create_multipart_upload(Key="a")["UploadId"]
        requests = [
            ("PUT", "a", b""),
            ("PUT", "a", bytes(MIB)),
            ("PUT", f"a?partNumber=1&uploadId={upload}", b"new"),
            ("POST", "?delete", b"<Delete><Object><Key>a</Key></Object></Delete>"),
        ]
        for name, value, error in [
            ("content-md5", "A" * 22 + "==", "BadDigest"),
            ("content-md5", "A", "InvalidDigest"),
            ("x-amz-checksum-crc32", crc32(b"x"), "BadDigest"),
            ("x-amz-checksum-new", "AAAA", "NotImplemented"),
            ("x-amz-content-sha256", sha256(b"x"), "XAmzContentSHA256Mismatch"),
        ]:
            for request in requests:
                self.assertEqual(self.raw(*request, {name: value}).error, error)
        self.assertNotIn("Parts", self.s3.list_parts(Key="a", UploadId=upload))
        self.s3.abort_multipart_upload(Key="a", UploadId=upload)
        self.check_unchanged()

    def test_trailers_are_verified_and_not_stored(self):
        data = os.urandom(MIB)
        headers = {**streaming("UNSIGNED-PAYLOAD-TRAILER", data), "x-amz-trailer": "x-amz-checksum-crc32"}

        def put(end):
            return self.raw("PUT", "a", b"%x\r\n%b\r\n%b" % (len(data), data, end.encode()), headers).error

        self.assertEqual(put("0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n"), "BadDigest")
        self.assertEqual([put("0\r\n\r\n"), put("")], ["IncompleteBody"] * 2)
        self.check_unchanged()
        self.assertIsNone(put(f"0\r\nx-amz-checksum-crc32:{crc32(data)}\r\n\r\n"))
        self.assertEqual(self.s3.read("a"), data)
        self.assertNotIn("ContentEncoding", self.s3.head_object(Key="a"))

    def test_signed_frames(self):
        pieces = [bytes(300_000), b"last piece", b""]
        request = self.signed("PUT", "a", streaming("AWS4-HMAC-SHA256-PAYLOAD", b"".join(pieces)))
        scope = ["AWS4-HMAC-SHA256-PAYLOAD", request.context["timestamp"], SIGNER.credential_scope(request)]
        signature, frames = request.headers["authorization"][-64:], []
        for piece in pieces:
            signature = SIGNER.signature("\n".join([*scope, signature, sha256(b""), sha256(piece)]), request)
            frames.append(b"%x;chunk-signature=%b\r\n%b\r\n" % (len(piece), signature.encode(), piece))
        body = b"".join(frames)
        self.assertEqual(send("PUT", request.url, body.replace(b"last", b"lost"), request.headers).status, 403)
        self.assertEqual(send("PUT", request.url, frames[0], request.headers).status, 400)
        self.check_unchanged()
        self.assertIsNone(send("PUT", request.url, body, request.headers).error)
        self.assertEqual(self.s3.read("a"), b"".join(pieces))

    def test_a_lost_sender_leaves_nothing(self):
        headers = {**self.signed("PUT", "a").headers, "host": self.cluster.s3, "content-length": 2 * MIB}
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        with socket.create_connection(self.cluster.s3.split(":")) as sender:
            sender.sendall(f"PUT /{self.bucket}/a HTTP/1.1\r\n{head}\r\n".encode() + bytes(MIB))
            wait(self.uploads)
        self.check_unchanged()

    def test_an_early_refusal_reaches_the_sender(self):
        self.assertEqual(self.raw("PUT", "a", bytes(32 * MIB), {"if-none-match": "*"}).error, "PreconditionFailed")
        self.assertEqual(self.raw("PUT", "a", None, {"content-length": str(1 << 40)}).error, "EntityTooLarge")
        self.assertEqual(self.raw("POST", "?delete", b" " * 5 * MIB).error, "MaxMessageLengthExceeded")

    def test_an_empty_body_that_expects_100_closes_the_connection(self):
        self.assertEqual(self.raw("PUT", "a", b"", {"expect": "100-continue"}).headers["connection"], "close")


class Multipart(Case):
    def begin(self, key="a", **options):
        return {"Key": key, "UploadId": self.s3.create_multipart_upload(Key=key, **options)["UploadId"]}

    def part(self, upload, number, data):
        return {"PartNumber": number, "ETag": self.s3.upload_part(PartNumber=number, Body=data, **upload)["ETag"]}

    def complete(self, upload, parts, **options):
        return code(self.s3.complete_multipart_upload, MultipartUpload={"Parts": parts}, **upload, **options)

    def test_the_transfers_of_boto3(self):
        data, copied = os.urandom(9 * MIB), io.BytesIO()
        self.s3.upload_fileobj(io.BytesIO(data), Key="a")
        md5s = hashlib.md5(data[: 8 * MIB]).digest() + hashlib.md5(data[8 * MIB :]).digest()
        self.assertEqual(self.s3.head_object(Key="a")["ETag"], f'"{hashlib.md5(md5s).hexdigest()}-2"')
        self.s3.copy({"Bucket": self.bucket, "Key": "a"}, Key="b")
        self.s3.download_fileobj(Key="b", Fileobj=copied)
        self.assertEqual(copied.getvalue(), data)
        part = self.s3.get_object(Key="a", PartNumber=2)
        self.assertEqual(part["Body"].read(), data[8 * MIB :])  # minio-10338
        self.assertEqual(part["ContentRange"], f"bytes {8 * MIB}-{9 * MIB - 1}/{9 * MIB}")  # minio-11992
        whole = self.s3.copy_object(Key="c", CopySource=f"{self.bucket}/a")["CopyObjectResult"]
        self.assertEqual(whole["ETag"], f'"{hashlib.md5(data).hexdigest()}"')  # minio-2934

    def test_a_commit_checks_its_parts_and_can_be_repeated(self):
        upload, data = self.begin(ChecksumAlgorithm="CRC32", ChecksumType="FULL_OBJECT"), os.urandom(5 * MIB)
        replaced, first, unused = self.part(upload, 1, b"x"), self.part(upload, 1, data), self.part(upload, 3, b"y")
        self.s3.put_object(Key="end", Body=b"end")
        copied = self.s3.upload_part_copy(PartNumber=7, CopySource=f"{self.bucket}/end", **upload)["CopyPartResult"]
        self.assertEqual(copied["ChecksumCRC32"], crc32(b"end"))  # minio-20649
        last = {"PartNumber": 7, "ETag": copied["ETag"]}
        self.assertEqual(list(self.s3.pages("list_parts", 2, **upload).search("Parts[].PartNumber")), [1, 3, 7])
        self.assertEqual(self.complete(upload, [replaced]), "InvalidPart")
        self.assertEqual(self.complete(upload, [last, first]), "InvalidPartOrder")
        self.assertEqual(self.complete(upload, [unused, last]), "EntityTooSmall")
        self.assertEqual(self.complete(upload, [first, last], ChecksumCRC32=crc32(data)), "BadDigest")
        for _ in range(2):
            self.assertIsNone(self.complete(upload, [first, last], ChecksumCRC32=crc32(data + b"end"), IfNoneMatch="*"))
        self.assertEqual(self.complete(upload, [first]), "NoSuchUpload")
        self.assertEqual(self.s3.read("a"), data + b"end")

    def test_uploads_are_listed_and_aborted(self):
        uploads = [self.begin(key, ChecksumAlgorithm="CRC32") for key in ("a", "a", "a", "ab", "b/c")]
        for size in 1, 2, 1000:
            listed = self.s3.pages("list_multipart_uploads", size).search("Uploads[].{Key: Key, UploadId: UploadId}")
            self.assertCountEqual(listed, uploads)
        for upload in uploads:
            self.s3.abort_multipart_upload(**upload)
            self.assertEqual(code(self.s3.upload_part, PartNumber=1, **upload), "NoSuchUpload")
        self.assertNotIn("Uploads", self.s3.list_multipart_uploads())


class Restarts(Case):
    deployment = staticmethod(replicated)

    def test_a_put_continues_while_each_server_is_killed(self):
        data, servers = os.urandom(2 * MIB), self.cluster.servers

        def body():
            for address in servers:
                yield data
                wait(lambda: self.cluster.ebla("file", "put", self.bucket, "b", "-", "--ack", "copies=3", input="x"))
                self.cluster.kill(address)
                self.cluster.start_server(address)
            yield data

        self.assertEqual(self.raw("PUT", "a", body(), {"content-length": str(8 * MIB)}).data.decode(), "")
        self.assertEqual(self.s3.read("a"), data * 4)
