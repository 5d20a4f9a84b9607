"""A client that records every acknowledged write, and checks afterwards that the members have all of them."""

import base64
import http.client
import itertools
import json
import ssl
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from shell import TIMEOUT

PREFIX = "/ledger/"
PREFIX_END = "/ledger0"
LEASED_KEY = "/leased"
LEASE_TTL = 60
PAGE_KEYS = 200
# Every eighth value is large enough for `lsm` to compress it.
VALUE_REPEATS = (1,) * 7 + (1000,)


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def decode(text: str) -> str:
    return base64.b64decode(text).decode()


class UnavailableError(Exception):
    """The request failed, and may or may not have had an effect."""


@dataclass(frozen=True)
class Version:
    value: str
    revision: int


class Ledger:
    """Writes new keys to each member in turn, from a background thread. A failed write is not repeated."""

    def __init__(self, addresses: list[str], certificates: Path) -> None:
        self.addresses = addresses
        self.tls = ssl.create_default_context(cafile=certificates / "ca.crt")
        self.tls.load_cert_chain(certificates / "root.crt", certificates / "root.key")
        self.acknowledged: dict[str, Version] = {}
        self.unknown: dict[str, str] = {}
        self.violations: list[str] = []
        self.lease = self.call(addresses[0], "lease/grant", TTL=LEASE_TTL)["ID"]
        self.call(addresses[0], "kv/put", key=encode(LEASED_KEY), lease=self.lease)
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def call(self, address: str, method: str, **request: object) -> Any:
        connection = http.client.HTTPSConnection(address, 2379, context=self.tls, timeout=30)
        try:
            connection.request("POST", f"/v3/{method}", json.dumps(request))
            response = connection.getresponse()
            body = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise UnavailableError(f"{address}: {error}") from error
        finally:
            connection.close()
        if response.status != http.client.OK:
            raise UnavailableError(f"{address}: {body!r}")
        return json.loads(body)

    def write(self) -> None:
        newest = 0
        for number, repeats in enumerate(itertools.cycle(VALUE_REPEATS)):
            if self.stopping.wait(0.01):
                return
            key, value = f"{PREFIX}{number:08}", f"value {number} " * repeats
            writer, reader = (self.addresses[(number + offset) % len(self.addresses)] for offset in (0, 1))
            try:
                revision = int(self.call(writer, "kv/put", key=encode(key), value=encode(value))["header"]["revision"])
            except UnavailableError:
                self.unknown[key] = value
                continue
            if revision <= newest:
                self.violations.append(f"{writer} wrote {key} at revision {revision}, after {newest}")
            newest = revision
            self.acknowledged[key] = Version(value, revision)
            try:
                if "kvs" not in self.call(reader, "kv/range", key=encode(key)):
                    self.violations.append(f"{reader} did not return {key}, which {writer} had acknowledged")
                self.call(writer, "lease/keepalive", ID=self.lease)
            except UnavailableError:
                continue

    def wait_for_writes(self, count: int) -> None:
        goal, deadline = len(self.acknowledged) + count, time.monotonic() + TIMEOUT
        while len(self.acknowledged) < goal:
            assert self.thread.is_alive() and time.monotonic() < deadline, "the cluster does not accept writes"
            time.sleep(0.1)

    def stop(self) -> None:
        self.stopping.set()
        self.thread.join()

    def read_all(self, address: str) -> dict[str, Version]:
        stored: dict[str, Version] = {}
        start = PREFIX
        while True:
            page = self.call(address, "kv/range", key=encode(start), range_end=encode(PREFIX_END), limit=PAGE_KEYS)
            for pair in page.get("kvs", []):
                stored[decode(pair["key"])] = Version(decode(pair["value"]), int(pair["mod_revision"]))
            if not page.get("more"):
                return stored
            start = max(stored) + "\0"

    def check(self) -> list[str]:
        """Returns the violations so far. Every member must be up."""
        acknowledged, violations = self.acknowledged.copy(), self.violations.copy()
        for address in self.addresses:
            stored = self.read_all(address)
            violations += [f"{address} lost or changed {key}" for key, it in acknowledged.items() if stored.get(key) != it]
            if not self.thread.is_alive():
                others = stored.keys() - acknowledged.keys()
                violations += [f"{address} invented {key}" for key in others if self.unknown.get(key) != stored[key].value]
            if "kvs" not in self.call(address, "kv/range", key=encode(LEASED_KEY)):
                violations.append(f"{address} lost the key whose lease was kept alive")
        return violations
