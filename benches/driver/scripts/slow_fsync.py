#!/usr/bin/env python3
"""Usage: slow_fsync.py FILE COMMAND...

Becomes COMMAND, and holds each of its sync calls for the number of seconds in FILE. Needs Linux 5.8, but not root.
"""

import contextlib
import ctypes
import fcntl
import os
import platform
import select
import signal
import struct
import sys
import threading
from pathlib import Path

# The numbers of seccomp, fsync, fdatasync and sync_file_range.
SYSCALLS = {"x86_64": (317, 74, 75, 277), "aarch64": (277, 82, 83, 84)}
PR_SET_PDEATHSIG, PR_SET_NO_NEW_PRIVS = 1, 38
SET_MODE_FILTER, FLAG_NEW_LISTENER = 1, 8
BPF_LOAD, BPF_JUMP_IF_EQUAL, BPF_RETURN = 0x20, 0x15, 0x06
RET_ALLOW, RET_USER_NOTIF = 0x7FFF0000, 0x7FC00000
NOTIF_RECV, NOTIF_SEND, NOTIF_CONTINUE = 0xC0502100, 0xC0182101, 1


def install_filter() -> int:
    seccomp, *syncs = SYSCALLS[platform.machine()]
    jumps = [(BPF_JUMP_IF_EQUAL, len(syncs) - at, 0, number) for at, number in enumerate(syncs)]
    program = [(BPF_LOAD, 0, 0, 0), *jumps, (BPF_RETURN, 0, 0, RET_ALLOW), (BPF_RETURN, 0, 0, RET_USER_NOTIF)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *line) for line in program))
    libc = ctypes.CDLL(None, use_errno=True)
    libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    header = struct.pack("HP", len(program), ctypes.addressof(code))
    listener = libc.syscall(seccomp, SET_MODE_FILTER, FLAG_NEW_LISTENER, header)
    if listener < 0:
        raise OSError(ctypes.get_errno(), "failed to install the seccomp filter")
    return int(listener)


def serve(listener: int, delay: Path) -> None:
    # Both ioctls fail if a signal has interrupted the call.
    def resume(call: bytes) -> None:
        with contextlib.suppress(FileNotFoundError):
            fcntl.ioctl(listener, NOTIF_SEND, call + struct.pack("qiI", 0, 0, NOTIF_CONTINUE))

    while select.select([listener], [], []):
        with contextlib.suppress(FileNotFoundError):
            notification = bytearray(80)
            fcntl.ioctl(listener, NOTIF_RECV, notification)
            threading.Timer(float(delay.read_text() or 0), resume, [bytes(notification[:8])]).start()


notifications, server = install_filter(), os.getpid()
if os.fork():
    os.execvp(sys.argv[2], sys.argv[2:])
ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
if os.getppid() == server:
    serve(notifications, Path(sys.argv[1]))
