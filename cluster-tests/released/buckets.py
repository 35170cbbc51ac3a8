"""Writes buckets: files of each layout, and two unfinished uploads."""
import hashlib
import hmac
import http.client
import re
import socket
import time
from contextlib import closing
from urllib.parse import urlencode

from cluster import Cluster, Json, until

BLOCK_BYTES = 32_768
UNFINISHED_BYTES, SENT_BYTES = 2_000_000, 1_400_000
PART_BYTES = 300_000


def content(path: str, size: int) -> str:
    """The content of a file, as `released/files.rs` expects it. It compresses well, and no two chunks are equal."""
    return "".join(f"{path.encode().hex()} {at}".ljust(BLOCK_BYTES) for at in range(0, size, BLOCK_BYTES))[:size]


def put(cluster: Cluster, bucket: str, path: str, size: int, *flags: str) -> None:
    cluster.run("file", "put", bucket, path, cluster.write("file", content(path, size)), *flags)


def write_files(cluster: Cluster) -> None:
    """An empty file, one within its row, one of several chunks, a replaced one and an encrypted one."""
    cluster.run("table", "create", "media", "--shape", "files", "--keep-uploads", "30000d")
    cluster.run("table", "create", "vault", "--shape", "files", "--encrypt")
    put(cluster, "media", "empty", 0)
    put(cluster, "media", "notes/äöü.txt", 100)
    put(cluster, "media", "gone", 300_000)
    put(cluster, "media", "three chunks", 700_000, "--content-type", "video/mp4", "--meta", "author=ann")
    put(cluster, "media", "replaced", 600_000)
    put(cluster, "media", "replaced", 270_000)
    put(cluster, "vault", "sealed", 16_500)


def interrupt_upload(cluster: Cluster) -> None:
    """Sends a part of a file with its hash, so that the upload can resume."""
    whole = content("unfinished", UNFINISHED_BYTES).encode()
    head = (
        f"PUT /v1/tables/media/files/unfinished?sha256={hashlib.sha256(whole).hexdigest()} HTTP/1.1\r\n"
        f"Host: {cluster.http}\r\nAuthorization: Bearer {cluster.token}\r\nContent-Length: {len(whole)}\r\n\r\n"
    )
    cluster.commands.append("# HTTP: an interrupted PUT of media/unfinished")
    host, port = cluster.http.split(":")
    with socket.create_connection((host, int(port)), 60) as sender:
        sender.sendall(head.encode() + whole[:SENT_BYTES])
        until("a part is stored", lambda: any(it["bytes"] for it in cluster.ask("file", "uploads", "media")))


def presign(cluster: Cluster, secret: str, method: str, **parameters: str) -> str:
    """The path and query of an S3 request for `media/multipart`. The signature is valid for a week."""
    now, algorithm = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), "AWS4-HMAC-SHA256"
    scope = f"{now[:8]}/us-east-1/s3/aws4_request"
    parameters |= {"X-Amz-Algorithm": algorithm, "X-Amz-Credential": f"uploader/{scope}", "X-Amz-Date": now}
    parameters |= {"X-Amz-Expires": "604800", "X-Amz-SignedHeaders": "host"}
    query = urlencode(sorted(parameters.items()))
    request = f"{method}\n/media/multipart\n{query}\nhost:{cluster.s3}\n\nhost\nUNSIGNED-PAYLOAD"
    signature = f"AWS4{secret}".encode()
    for part in (*scope.split("/"), f"{algorithm}\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"):
        signature = hmac.digest(signature, part.encode(), "sha256")
    return f"/media/multipart?{query}&X-Amz-Signature={signature.hex()}"


def begin_multipart(cluster: Cluster) -> Json:
    """Uploads one part with an S3 token. Returns the signed requests that complete the upload and read the file."""
    def send(method: str, body: str, **parameters: str) -> tuple[str, str]:
        with closing(http.client.HTTPConnection(cluster.s3, timeout=60)) as connection:
            connection.request(method, presign(cluster, secret, method, **parameters), body)
            response = connection.getresponse()
            assert response.status == 200, response.read()
            return response.read().decode(), response.getheader("ETag", "")

    secret = cluster.run("token", "create", "uploader", "--s3", "--allow", "read,write media")[0]["secret"]
    cluster.commands.append("# S3: CreateMultipartUpload and UploadPart for media/multipart")
    [upload] = re.findall("<UploadId>(.*)</UploadId>", send("POST", "", uploads="")[0])
    _, etag = send("PUT", content("multipart", PART_BYTES), partNumber="1", uploadId=upload)
    part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
    return {
        "host": cluster.s3,
        "upload": upload,
        "size": PART_BYTES,
        "complete": presign(cluster, secret, "POST", uploadId=upload),
        "parts": f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>",
        "get": presign(cluster, secret, "GET"),
    }
