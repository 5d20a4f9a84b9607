#!/usr/bin/env python3
"""Run the same commands against a real etcd and against another etcd-compatible server, and show every
difference in what a user would see.

    differ.py --real 'etcd' --ours 'target/release/SERVER' [--ctl etcdctl] [--ctl-ours varvectl] cases/*.case

To compare control tools, give the same server on both sides and another tool for the second.

Each server is started fresh, as one member with default flags, for every case. A case is a text file:

    # comment
    ! --enable-v2 --quota-backend-bytes 16777216   extra server flags for this case (first lines only)
    command ...        run by bash; $CTL is etcdctl with --endpoints set, $EP is host:port, $URL is http://host:port,
                       $TMP is an empty folder, $PEER is the peer URL
    & command ...      started in the background; its output is compared at the end of the case (ended after 10 s)
    ~ 1.5              sleep
    = kill             kill -9 the server and start it again on the same data directory
    = restart          stop it with SIGTERM and start it again

What differs by nature is masked on both sides: cluster and member ids, raft terms and indexes, lease ids
(numbered in order of appearance), times and durations, ports, versions. `--raw` shows both sides in full.
Exit status: 0 no difference, 1 differences, 2 could not run.
"""

import argparse
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
import time


class Server:
    def __init__(self, command: str, flags: list[str], work: str, port: int) -> None:
        self.command, self.flags, self.work = command, flags, work
        self.port, self.peer = port, port + 1
        self.log = os.path.join(work, "server.log")
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        url, peer = f"http://127.0.0.1:{self.port}", f"http://127.0.0.1:{self.peer}"
        argv = (
            shlex.split(self.command)
            + [
                "--name",
                "s1",
                "--data-dir",
                os.path.join(self.work, "data"),
                "--listen-client-urls",
                url,
                "--advertise-client-urls",
                url,
                "--listen-peer-urls",
                peer,
                "--initial-advertise-peer-urls",
                peer,
                "--initial-cluster",
                f"s1={peer}",
                "--initial-cluster-token",
                "tkn",
                "--initial-cluster-state",
                "new",
            ]
            + self.flags
        )
        with socket.socket() as other:
            if other.connect_ex(("127.0.0.1", self.port)) == 0:
                raise RuntimeError(f"port {self.port} is in use; choose another with --port")
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(argv, stdout=log, stderr=log)
        end = time.time() + 20
        while time.time() < end:
            if self.process.poll() is not None:
                raise RuntimeError(f"{argv[0]} ended with {self.process.returncode}; see {self.log}")
            probe = subprocess.run(["curl", "-sf", "-m", "2", url + "/health"], capture_output=True, check=False)
            if probe.returncode == 0 and b'"true"' in probe.stdout:
                return
            time.sleep(0.1)
        raise RuntimeError(f"{argv[0]} was not healthy after 20 s; see {self.log}")

    def stop(self, how: int = signal.SIGTERM) -> None:
        if self.process and self.process.poll() is None:
            self.process.send_signal(how)
            try:
                self.process.wait(15)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()


def mask(text: str, server: Server) -> str:
    leases: dict[str, int] = {}

    def lease(m: re.Match[str]) -> str:
        return f"LEASE{leases.setdefault(m.group(0), len(leases) + 1)}"

    t = text.replace(str(server.port), "PORT").replace(str(server.peer), "PEERPORT").replace(server.work, "WORK")
    t = re.sub(
        r'"(cluster_id|member_id|raft_term|raftTerm|raftIndex|raft_index|raftAppliedIndex|raft_used|dbSize|dbSizeInUse|leader|server_version|storageVersion|dbSizeQuota)":\s*"?[\w.]+"?',
        r'"\1":MASKED',
        t,
    )
    t = re.sub(r'("ID"|"id"):\s*"?\d{12,}"?', r"\1:MASKED", t)
    t = re.sub(r'"(expiration|startTime|uptime)":\s*"[^"]*"', r'"\1":MASKED', t)
    t = re.sub(
        r"(?im)^((X-Etcd-Cluster-Id|X-Raft-Index|X-Raft-Term|Date|Content-Length|X-Server-Version):).*$",
        r"\1 MASKED",
        t,
    )
    t = re.sub(r"\b[0-9a-f]{15,16}\b", lease, t)
    t = re.sub(r"\b\d+(\.\d+)?(ms|\u00b5s|us|ns|s)\b", "DURATION", t)
    t = re.sub(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d[.\d]*(Z|[+-]\d\d:\d\d)", "TIME", t)
    t = re.sub(r'"(ClusterID|MemberID|RaftTerm)" : \d+', r'"\1" : MASKED', t)
    t = re.sub(r'(?m)^\{"level":"(debug|info|warn|error)".*\}\n?', "", t)
    # etcd lists a lease's keys in the random order of a Go map.
    return re.sub(r"keys\(\[(.*?)\]\)", lambda m: "keys([" + " ".join(sorted(m[1].split())) + "])", t)


def run_case(path: str, command: str, ctl: str, raw: bool, port: int) -> list[tuple[str, str, int]]:
    work = tempfile.mkdtemp(prefix="differ-")
    tmp = os.path.join(work, "tmp")
    os.mkdir(tmp)
    with open(path) as case:
        lines = case.readlines()
    flags = []
    for line in lines:
        if line.startswith("!"):
            flags += shlex.split(line[1:])
    server = Server(command, flags, work, port)
    server.start()
    url = f"http://127.0.0.1:{server.port}"
    env = dict(
        os.environ,
        ETCDCTL_API="3",
        EP=f"127.0.0.1:{server.port}",
        URL=url,
        TMP=tmp,
        PEER=f"http://127.0.0.1:{server.peer}",
        CTL=f"{ctl} --endpoints={url}",
    )
    out, background = [], []
    try:
        for line in lines:
            s = line.strip()
            if not s or s.startswith(("#", "!")):
                continue
            if s.startswith("~"):
                time.sleep(float(s[1:]))
                continue
            if s.startswith("="):
                word = s[1:].strip()
                server.stop(signal.SIGKILL if word == "kill" else signal.SIGTERM)
                server.start()
                continue
            if s.startswith("&"):
                background.append(
                    (
                        s[1:].strip(),
                        subprocess.Popen(
                            ["timeout", "10", "bash", "-c", s[1:].strip()],
                            env=env,
                            stdout=subprocess.PIPE,
                            stderr=subprocess.STDOUT,
                        ),
                    )
                )
                time.sleep(0.6)
                continue
            r = subprocess.run(
                ["timeout", "30", "bash", "-c", s],
                check=False,
                env=env,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
            )
            out.append((s, r.stdout.decode("utf-8", "replace"), r.returncode))
        for s, p in background:
            text = p.communicate()[0].decode("utf-8", "replace")
            out.append(("& " + s, text, 0))
    finally:
        server.stop()
    return [(s, text if raw else mask(text, server), code) for s, text, code in out]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--real", default="etcd")
    parser.add_argument("--ours", required=True)
    parser.add_argument("--ctl", default="etcdctl")
    parser.add_argument("--ctl-ours", help="control tool of the second side, if another")
    parser.add_argument("--raw", action="store_true")
    parser.add_argument("cases", nargs="+")
    # Member and lease IDs derive from the peer port, and short IDs are not masked, so the ports are fixed.
    parser.add_argument("--port", type=int, default=23790, help="the client port; the next one is the peer port")
    a = parser.parse_args()
    bad = total = 0
    for path in a.cases:
        name = os.path.basename(path)
        try:
            real = run_case(path, a.real, a.ctl, a.raw, a.port)
        except RuntimeError as e:
            print(f"{name}: the real server could not run it: {e}")
            return 2
        try:
            ours = run_case(path, a.ours, a.ctl_ours or a.ctl, a.raw, a.port)
        except RuntimeError as e:
            print(f"{name}: could not run: {e}")
            bad += len(real)
            total += len(real)
            continue
        total += len(real)
        wrong = 0
        for (s, x, cx), (_, y, cy) in zip(real, ours):
            if x != y or cx != cy:
                wrong += 1
                print(
                    f"--- {name}: {s}\n  real ({cx}): "
                    + x.strip().replace("\n", "\n      ")
                    + f"\n  ours ({cy}): "
                    + y.strip().replace("\n", "\n      ")
                )
        bad += wrong
        print(f"{name}: {len(real) - wrong} of {len(real)} the same")
    print(f"differ: {total - bad} passed, {bad} failed")
    return 1 if bad else 0


if __name__ == "__main__":
    sys.exit(main())
