"""A web application on another origin. It signs with boto3's default settings, and its page runs in headless Chromium."""

import json
import os
import queue
import signal
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import boto3

BUCKET, ENDPOINT = os.environ["BUCKET"], os.environ["AWS_ENDPOINT_URL"]
IMAGE = '<svg xmlns="http://www.w3.org/2000/svg" width="7" height="5"/>'
CONTENT = Path("source/large").read_bytes()[: 6 << 20]
s3 = boto3.client("s3", endpoint_url=ENDPOINT)
reports: queue.Queue[dict] = queue.Queue()


def presign(operation: str, key: str, **more: object) -> str:
    return s3.generate_presigned_url(operation, Params={"Bucket": BUCKET, "Key": key, **more})


def plan() -> dict:
    """Returns what the page needs for its uploads."""
    upload = s3.create_multipart_upload(Bucket=BUCKET, Key="parts")["UploadId"]
    limits = [["content-length-range", 1, len(CONTENT)], ["eq", "$Content-Type", "image/png"]]
    done = {"success_action_redirect": f"{origins[0]}/done"}
    return {
        "put": presign("put_object", "put", ContentType="application/pdf"),
        "upload": upload,
        "parts": [presign("upload_part", "parts", UploadId=upload, PartNumber=number) for number in [1, 2]],
        "form": s3.generate_presigned_post(BUCKET, "forms/${filename}", Conditions=limits),
        "plainForm": s3.generate_presigned_post(BUCKET, "forms/${filename}", Fields=done, Conditions=[done]),
        "bucket": f"{ENDPOINT}/{BUCKET}",
    }


class Application(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        page = Path(__file__).with_name("with_chromium.html").read_bytes
        body = {"/": page, "/plan": lambda: json.dumps(plan()).encode(), "/content": lambda: CONTENT}
        self.send_response(200)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.end_headers()
        self.wfile.write(body.get(self.path, bytes)())

    def do_POST(self) -> None:
        reports.put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(204)
        self.end_headers()


def visit(origin: str) -> dict:
    """Opens the page, and returns its report. The browser resolves no names, so it reaches only these local servers."""
    hosts = ", ".join(f"EXCLUDE {url.split('/')[2].rsplit(':', 1)[0]}" for url in [origin, ENDPOINT])
    options = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking", "--no-proxy-server"]
    options += [f"--host-resolver-rules=MAP * ~NOTFOUND, {hosts}", f"--user-data-dir=profile{origins.index(origin)}"]
    # Without a debugging port, a headless browser exits as soon as the page has loaded.
    browser = subprocess.Popen(
        ["/usr/bin/chromium", *options, "--remote-debugging-port=0", origin], start_new_session=True
    )
    try:
        return reports.get(timeout=120)
    finally:
        os.killpg(browser.pid, signal.SIGKILL)
        browser.wait()


servers = [ThreadingHTTPServer(("127.0.0.1", 0), Application) for _ in range(2)]
origins = [f"http://127.0.0.1:{server.server_port}" for server in servers]
for server in servers:
    threading.Thread(target=server.serve_forever, daemon=True).start()

rule = {
    "AllowedOrigins": origins[:1],
    "AllowedMethods": ["GET", "PUT", "POST"],
    "AllowedHeaders": ["*"],
    "ExposeHeaders": ["ETag"],
}
s3.put_bucket_cors(Bucket=BUCKET, CORSConfiguration={"CORSRules": [rule]})
grant = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/public/*"}
s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [grant]}))
for key in ["public/image.svg", "image.svg"]:
    s3.put_object(Bucket=BUCKET, Key=key, Body=IMAGE, ContentType="image/svg+xml")

# The browser does not let a page from any other origin upload.
report = visit(origins[1])
assert report == {"widths": [7, 0], "error": "TypeError: Failed to fetch"}, report
assert s3.list_objects_v2(Bucket=BUCKET)["KeyCount"] == 2

report = visit(origins[0])
assert "error" not in report and report["widths"] == [7, 0], report
assert (
    report["image"] == IMAGE and "EntityTooLarge" in report["refusal"] and report["redirected"] == "forms/plain é.bin"
), report
parts = [{"PartNumber": number, "ETag": etag} for number, etag in enumerate(report["etags"], 1)]
s3.complete_multipart_upload(Bucket=BUCKET, Key="parts", UploadId=report["upload"], MultipartUpload={"Parts": parts})
for key in ["put", "parts", "forms/naïve 文件.bin", "forms/plain é.bin"]:
    assert s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == CONTENT, key
assert s3.head_object(Bucket=BUCKET, Key="forms/naïve 文件.bin")["ContentType"] == "image/png"
