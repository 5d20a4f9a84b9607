"""Slows down a member's fsyncs or blocks its peer port. Neither needs root."""

import contextlib
import ctypes
import errno
import fcntl
import os
import platform
import select
import socket
import struct
import sys
import threading

from members import PEER_PORT, Member

# The numbers of seccomp, fsync, fdatasync and sync_file_range.
SYSCALLS = {"x86_64": (317, 74, 75, 277), "aarch64": (277, 82, 83, 84)}
PR_SET_NO_NEW_PRIVS = 38
SET_MODE_FILTER, FLAG_NEW_LISTENER = 1, 8
BPF_LOAD, BPF_JUMP_IF_EQUAL, BPF_RETURN = 0x20, 0x15, 0x06
RET_ALLOW, RET_USER_NOTIF = 0x7FFF0000, 0x7FC00000
NOTIF_RECV, NOTIF_SEND, NOTIF_CONTINUE = 0xC0502100, 0xC0182101, 1


def exec_with_filter(parent: socket.socket, command: list[str]) -> None:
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
    socket.send_fds(parent, [b"."], [listener])
    os.execvp(command[0], command)


class SlowFsync:
    """Holds each sync call of a member for `delay` seconds, using seccomp notifications (Linux 5.8)."""

    def __init__(self) -> None:
        self.delay = 0.0
        self.parent, self.child = socket.socketpair()

    def attach(self, member: Member) -> None:
        member.inherited_fds = [self.child.fileno()]
        member.command[:0] = [sys.executable, __file__, str(self.child.fileno())]
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        listener = socket.recv_fds(self.parent, 1, 1)[1][0]
        poll = select.poll()
        poll.register(listener)
        while not poll.poll()[0][1] & select.POLLHUP:
            notification = bytearray(80)
            try:
                fcntl.ioctl(listener, NOTIF_RECV, notification)
            except OSError as error:
                # A signal has interrupted the call.
                if error.errno != errno.ENOENT:
                    raise
                continue
            timer = threading.Timer(self.delay, self.resume, [os.dup(listener), bytes(notification[:8])])
            timer.daemon = True
            timer.start()
        os.close(listener)

    @staticmethod
    def resume(listener: int, call: bytes) -> None:
        # The member may be gone.
        with contextlib.suppress(OSError):
            fcntl.ioctl(listener, NOTIF_SEND, call + struct.pack("qiI", 0, 0, NOTIF_CONTINUE))
        os.close(listener)


class Firewall:
    """Relays a member's inbound peer connections, and silently drops their data while `is_blocking`."""

    def __init__(self) -> None:
        self.is_blocking = False
        self.listener = socket.socket()

    def attach(self, member: Member) -> None:
        member.listen_peer_port = PEER_PORT + 1
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.listener.bind((member.host, PEER_PORT))
        self.listener.listen()
        threading.Thread(target=self.accept, args=[member], daemon=True).start()

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self, member: Member) -> None:
        with contextlib.suppress(OSError):
            while True:
                outside = self.listener.accept()[0]
                threading.Thread(target=self.relay, args=[outside, member], daemon=True).start()

    def relay(self, outside: socket.socket, member: Member) -> None:
        address = (member.host, member.listen_peer_port)
        with contextlib.suppress(OSError), outside, socket.create_connection(address) as inside:
            for end in (outside, inside):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for source in select.select([outside, inside], [], [])[0]:
                    if not (data := source.recv(1 << 16)):
                        return
                    if not self.is_blocking:
                        (inside if source is outside else outside).sendall(data)


if __name__ == "__main__":
    exec_with_filter(socket.socket(fileno=int(sys.argv[1])), sys.argv[2:])
