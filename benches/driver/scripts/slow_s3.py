#!/usr/bin/env python3
"""Usage: slow_s3.py DIR. Prints a loopback URL, and serves DIR there as a bucket with a delay."""

import http.server
import sys
import time
import urllib.parse
from pathlib import Path

DELAY_SECONDS = 0.03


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


root = SlowS3.root = Path(sys.argv[1])
SlowS3.sizes = {str(path.relative_to(root)): path.stat().st_size for path in sorted(root.glob("*/*"))}
print(f"{len(SlowS3.sizes)} objects, {sum(SlowS3.sizes.values()) >> 20} MiB", file=sys.stderr)
http.server.ThreadingHTTPServer.request_queue_size = 256
server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), SlowS3)
print(f"http://127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
