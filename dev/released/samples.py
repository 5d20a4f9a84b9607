#!/usr/bin/env python3
"""samples.py BIN_DIR [WORD]: opens the data of released versions, and compares it with each sample's expected.json.

WORD selects samples by name. Needs `varve`, `varvectl` and `varveutl` in BIN_DIR, and `tar` and `zstd` on the PATH.
"""

import base64
import contextlib
import hashlib
import http.client
import json
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]

ALL = {"key": "AA==", "range_end": "AA=="}


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def digest(pairs: list[Json]) -> Json:
    """Count and SHA-256 of pairs as they come in JSON."""
    numbers = ("create_revision", "mod_revision", "version", "lease")
    rows = [[p["key"], p.get("value", "")] + [int(p.get(n, 0)) for n in numbers] for p in pairs]
    return {"count": len(rows), "sha256": hashlib.sha256(json.dumps(rows).encode()).hexdigest()}


def same(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise AssertionError(f"{what}: found {found}, expected {expected}")


def ports() -> tuple[int, int]:
    with socket.create_server(("127.0.0.1", 0)) as a, socket.create_server(("127.0.0.1", 0)) as b:
        return a.getsockname()[1], b.getsockname()[1]


class Client:
    def __init__(self, port: int, login: Json | None = None) -> None:
        self.port = port
        self.headers: dict[str, str] = {}
        if login:
            self.headers = {"Authorization": self.call("/v3/auth/authenticate", login)["token"]}

    def call(self, path: str, body: Json | None = None) -> Any:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as link:
            link.request(
                "GET" if body is None else "POST", path, None if body is None else json.dumps(body), self.headers
            )
            return json.load(link.getresponse())


@contextlib.contextmanager
def server(bins: Path, data: Path, flags: list[str]) -> Iterator[int]:
    port, peer = ports()
    url, log = f"http://127.0.0.1:{port}", data.parent / "log"
    with log.open("w") as out:
        process = subprocess.Popen(
            [
                bins / "varve",
                "--name=a",
                f"--data-dir={data}",
                f"--listen-client-urls={url}",
                f"--advertise-client-urls={url}",
                f"--listen-peer-urls=http://127.0.0.1:{peer}",
                *flags,
            ],
            stderr=out,
        )
    try:
        for _ in range(600):
            if process.poll() is not None:
                raise AssertionError("failed to start the server: " + log.read_text()[-600:])
            with contextlib.suppress(OSError, ValueError):
                if Client(port).call("/health").get("health") == "true":
                    break
            time.sleep(0.1)
        yield port
    finally:
        process.terminate()
        try:
            process.wait(30)
        finally:
            process.kill()


def compare(port: int, want: Json, writes: int) -> None:
    """Expects the state in `want`, followed by `writes` puts. Then puts one more key."""
    call = Client(port, want.get("root")).call
    header = call("/v3/kv/range", {"key": "AA=="})["header"]
    same("revision", int(header["revision"]), want["revision"] + writes)
    for name, number in want.get("ids", {}).items():
        same(name, header[name], number)
    for revision, pairs in want["pairs_at"].items():
        same(f"pairs at {revision}", digest(call("/v3/kv/range", {**ALL, "revision": revision}).get("kvs", [])), pairs)
    if want["compacted"]:
        same(
            "code below the compaction",
            call("/v3/kv/range", {**ALL, "revision": want["compacted"] - 1}).get("code"),
            11,
        )
    same("HashKV", call("/v3/maintenance/hashkv", {"revision": want["revision"]}).get("hash"), want["hash_kv"])
    leases = [
        call("/v3/lease/timetolive", {**lease, "keys": True})
        for lease in call("/v3/lease/leases", {}).get("leases", [])
    ]
    same(
        "leases",
        {lease["ID"]: {"ttl": int(lease["grantedTTL"]), "keys": sorted(lease.get("keys", []))} for lease in leases},
        want["leases"],
    )
    if "root" in want:
        same("users", call("/v3/auth/user/list", {})["users"], want["users"])
        reader, key = Client(port, want["reader"]).call, {"key": b64("app/text")}
        same("the reader reads", reader("/v3/kv/range", key).get("count"), "1")
        same("code when the reader writes", reader("/v3/kv/put", key).get("code"), 7)
        same("an anonymous client reads", "kvs" in Client(port).call("/v3/kv/range", key), False)
    for key, node in want.get("v2", {}).items():
        found = Client(port).call("/v2/keys" + key).get("node", {})
        found.pop("ttl", None)
        same("v2 " + key, found, node)
    same(
        "next revision",
        int(call("/v3/kv/put", {"key": b64("later")})["header"]["revision"]),
        want["revision"] + writes + 1,
    )


def run(*command: str | Path) -> None:
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    same(f"exit code of {command[1]} ({done.stderr[-400:]})", done.returncode, 0)


def check(bins: Path, archive: Path, work: Path) -> None:
    run("tar", "--zstd", "-xf", archive, "-C", work)
    expected = json.loads((work / "expected.json").read_text())
    for number, want in enumerate(expected.get("moments", [expected])):
        data = work / "data"
        if "moments" in expected:
            data = work / f"restored-{number}"
            source = f"--from=file://{work}/archive"
            run(bins / "varveutl", "restore", source, want["restore"], f"--data-dir={data}", "--bump-revision=0")
        for writes in (0, 1):
            with server(bins, data, want["flags"]) as port:
                compare(port, want, writes)
        run(bins / "varveutl", "verify", f"--data-dir={data}")


def check_export(bins: Path, export: Path, work: Path) -> None:
    with server(bins, work / "data", []) as port:
        run(bins / "varvectl", "import", export, f"--endpoints=127.0.0.1:{port}")
        pairs = Client(port).call("/v3/kv/range", ALL)["kvs"]
    found = {base64.b64decode(pair["key"]): base64.b64decode(pair.get("value", "")) for pair in pairs}
    same("pairs", found, {b"binary": b"\x00\xff", b"empty": b"", b"text": b"hello"})


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    here, word = Path(__file__).resolve().parent, "".join(sys.argv[2:3])
    paths = sorted([*here.glob("*/*.tar.zst"), *here.glob("*/export.jsonl")])
    names = [name for path in paths if word in (name := str(path.relative_to(here)))]
    good = 0
    for name in names:
        with tempfile.TemporaryDirectory() as work:
            try:
                checker = check_export if name.endswith(".jsonl") else check
                checker(Path(sys.argv[1]).resolve(), here / name, Path(work))
                good += 1
                print("ok   ", name, flush=True)
            except (AssertionError, KeyError, OSError, ValueError, subprocess.SubprocessError) as error:
                print("WRONG", name, repr(error), flush=True)
    print(f"{good} of {len(names)} samples match")
    sys.exit(0 if names and good == len(names) else 1)


if __name__ == "__main__":
    main()
