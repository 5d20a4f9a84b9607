#!/usr/bin/env python3
"""Measures a restore of 1 GiB and 10,000 log segments from an S3 mock that delays every request by 30 ms.

Builds the archive in DIR on the first run, which takes about ten minutes, and reuses it afterwards.
"""

import argparse
import base64
import http.client
import http.server
import json
import os
import shutil
import subprocess
import threading
import time
import urllib.parse
from collections.abc import Callable
from pathlib import Path

# The member takes a new base after more than 10,000 segments.
SEGMENTS = 9_990
DELAY_SECONDS = 0.03
HOST = "127.0.31.1"


def put(key: str, size: int) -> None:
    fields = {"key": key.encode(), "value": os.urandom(size)}
    body = json.dumps({name: base64.b64encode(data).decode() for name, data in fields.items()})
    connection = http.client.HTTPConnection(HOST, 2379)
    connection.request("POST", "/v3/kv/put", body)
    if connection.getresponse().status != 200:
        raise RuntimeError(f"failed to put {key}")


def with_member(binaries: Path, work: Path, flags: list[str], load: Callable[[], None]) -> None:
    url = f"http://{HOST}:2379"
    urls = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--listen-peer-urls=http://{HOST}:2380"]
    with subprocess.Popen([binaries / "varve", f"--data-dir={work}/data", "--log-level=warn", *urls, *flags]) as member:
        try:
            timeouts = ["--dial-timeout=60s", "--command-timeout=60s"]
            subprocess.run([binaries / "varvectl", f"--endpoints={url}", *timeouts, "get", "ready"], check=True)
            load()
        finally:
            member.terminate()


def build_archive(binaries: Path, work: Path) -> None:
    partial = work / "partial"

    def fill() -> None:
        for number in range(16_384):
            put(f"base/{number}", 65_000)

    def trickle() -> None:
        while (count := len(list(partial.glob("*/log-*")))) < SEGMENTS:
            for number in range(min(200, SEGMENTS - count)):
                put(f"log/{count}/{number}", 1024)
                time.sleep(0.03)

    partial.mkdir(parents=True)
    with_member(binaries, work, [], fill)
    with_member(binaries, work, [f"--archive=file://{partial}", "--archive-lag=100ms"], trickle)
    shutil.rmtree(work / "data")
    partial.rename(work / "archive")


class SlowS3(http.server.BaseHTTPRequestHandler):
    """Serves listings in pages of 1,000, and range reads."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    root: Path
    sizes: dict[str, int]

    def log_message(self, *_: object) -> None:
        pass

    def respond(self, status: int, length: int, content_range: str = "") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(length))
        if content_range:
            self.send_header("Content-Range", content_range)
        self.end_headers()

    def listing(self, query: dict[str, str]) -> str:
        if "delimiter" in query:
            return "".join(f"<CommonPrefixes><Prefix>{d.name}/</Prefix></CommonPrefixes>" for d in self.root.iterdir())
        keys = [key for key in self.sizes if key > query.get("continuation-token", "")][:1000]
        date = "<LastModified>2026-01-01T00:00:00Z</LastModified>"
        rows = "".join(f"<Contents><Key>{key}</Key><Size>{self.sizes[key]}</Size>{date}</Contents>" for key in keys)
        return rows + (f"<NextContinuationToken>{keys[-1]}</NextContinuationToken>" if len(keys) == 1000 else "")

    def do_GET(self) -> None:
        time.sleep(DELAY_SECONDS)
        url = urllib.parse.urlsplit(self.path)
        if url.query:
            body = f"<ListBucketResult>{self.listing(dict(urllib.parse.parse_qsl(url.query)))}</ListBucketResult>"
            self.respond(200, len(body))
            self.wfile.write(body.encode())
            return
        key = url.path.removeprefix("/bucket/")
        first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
        self.respond(206, last + 1 - first, f"bytes {first}-{last}/{self.sizes[key]}")
        with (self.root / key).open("rb") as file:
            self.connection.sendfile(file, first, last + 1 - first)


def restore(binaries: Path, work: Path, port: int, parallel: int) -> str:
    environment = {
        "AWS_ENDPOINT_URL": f"http://{HOST}:{port}",
        "AWS_ALLOW_HTTP": "true",
        "AWS_ACCESS_KEY_ID": "test",
        "AWS_SECRET_ACCESS_KEY": "test",
    }
    flags = ["--from=s3://bucket", f"--data-dir={work}/restored", f"--parallel={parallel}"]
    began, peak_mib = time.monotonic(), {"RssAnon:": 0, "VmHWM:": 0}
    with subprocess.Popen([binaries / "varveutl", "restore", *flags], env=environment) as process:
        while process.poll() is None:
            for name, *values in map(str.split, Path(f"/proc/{process.pid}/status").read_text().splitlines()):
                if name in peak_mib:
                    peak_mib[name] = max(peak_mib[name], int(values[0]) // 1024)
            time.sleep(0.02)
    seconds = time.monotonic() - began
    if process.returncode != 0:
        raise RuntimeError("the restore failed")
    shutil.rmtree(work / "restored")
    return f"| {parallel} | {seconds:.1f} s | {peak_mib['RssAnon:']} MiB | {peak_mib['VmHWM:']} MiB |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binaries", type=Path, default=Path("target/release"))
    parser.add_argument("--dir", type=Path, default=Path("target/restore"))
    parser.add_argument("--parallel", type=int, nargs="*", default=[32, 1])
    args = parser.parse_args()
    work = args.dir.resolve()
    root = SlowS3.root = work / "archive"
    if not root.exists():
        build_archive(args.binaries, work)
    SlowS3.sizes = {str(path.relative_to(root)): path.stat().st_size for path in sorted(root.glob("*/*"))}
    print(f"{len(SlowS3.sizes)} objects, {sum(SlowS3.sizes.values()) >> 20} MiB")
    http.server.ThreadingHTTPServer.request_queue_size = 256
    server = http.server.ThreadingHTTPServer((HOST, 0), SlowS3)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print("| Parallel downloads | Time | Peak heap | Peak RSS, with the mapped database |\n|---|---|---|---|")
    for parallel in args.parallel:
        print(restore(args.binaries, work, server.server_port, parallel), flush=True)


if __name__ == "__main__":
    main()
