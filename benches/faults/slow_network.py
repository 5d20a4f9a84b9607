#!/usr/bin/env python3
"""Runs the noisy-client benchmark of outages.py with a delay between the members. Needs Go.

A relay before each peer port delays both directions. It models neither loss nor TCP's slow start.
"""

import argparse
import contextlib
import queue
import socket
import threading
import time
from pathlib import Path

from injectors import Firewall
from members import Member, cluster, make_leader
from outages import LARGE_QUOTA, ROOT, beside_a_flood, build_clients

CHUNK_BYTES = 1 << 20


class SlowLink(Firewall):
    delay = 0.0

    def relay(self, outside: socket.socket, member: Member) -> None:
        address = (member.host, member.listen_peer_port)
        with contextlib.suppress(OSError), outside, socket.create_connection(address) as inside:
            for end in (outside, inside):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.carry, args=[outside, inside], daemon=True).start()
            self.carry(inside, outside)

    def carry(self, source: socket.socket, sink: socket.socket) -> None:
        wire: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

        def receive() -> None:
            with contextlib.suppress(OSError):
                while data := source.recv(CHUNK_BYTES):
                    wire.put((time.monotonic() + self.delay, data))
            wire.put((0, b""))

        threading.Thread(target=receive, daemon=True).start()
        with contextlib.suppress(OSError):
            for due, data in iter(wire.get, (0, b"")):
                time.sleep(max(0, due - time.monotonic()))
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)


def measure(command: list[str], work: Path, kind: str, round_trip_ms: int) -> str:
    with contextlib.ExitStack() as stack:
        links: list[SlowLink] = []

        def attach(member: Member) -> None:
            links.append(stack.enter_context(contextlib.closing(SlowLink())))
            links[-1].attach(member)

        members = stack.enter_context(cluster([*command, LARGE_QUOTA], work, attach, prepared=3))
        make_leader(members, members[0])

        def slow_down() -> None:
            for link in links:
                link.delay = round_trip_ms / 2000
            make_leader(members, members[1])

        # The store is filled one request at a time, which would take minutes with the delay.
        return beside_a_flood(kind, members, slow_down)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--etcd", help="the etcd binary; without it, only Varve is measured")
    parser.add_argument("--varve", default=str(ROOT / "target/release/varve"))
    parser.add_argument("--dir", type=Path, default=ROOT / "target/faults", help="where the data goes")
    parser.add_argument("--kind", default="put", choices=["put", "batch", "compare", "compare-values"])
    parser.add_argument("--round-trips", type=int, nargs="+", default=[2, 20, 80], metavar="MS")
    args = parser.parse_args()
    build_clients()
    commands = {"etcd": [args.etcd]} if args.etcd else {}
    commands |= {"Varve without admission": [args.varve, "--fair-admission=false"], "Varve": [args.varve]}
    print("| Round trip |", " | ".join(commands), "|")
    print("|---" * (1 + len(commands)) + "|")
    for round_trip in args.round_trips:
        cells = (measure(command, args.dir, args.kind, round_trip) for command in commands.values())
        print(f"| {round_trip} ms |", " | ".join(cells), "|", flush=True)


if __name__ == "__main__":
    main()
