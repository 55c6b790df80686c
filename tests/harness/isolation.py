"""Keeps tests that run side by side from seeing each other."""
import ctypes
import fcntl
import os
import socket
import struct
import subprocess

CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000
SIOCSIFFLAGS = 0x8914
IFF_UP = 1

_first_network = os.readlink("/proc/self/ns/net")


def enter_private_network():
    """Moves this process into a network namespace with nothing but loopback. Only root can.

    `omxsup ps` asks every supervisor of its network namespace, so without this it would wait for one that another test
    has stopped. An ordinary user would need a user namespace for it, which would change what is tested.
    """
    if os.getuid() != 0 or ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        return
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))


def enter_private_mounts():
    """Moves this process into a mount namespace, so that no other test sees its mounts. False if that is refused."""
    if os.getuid() != 0 or ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
        return False
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    return True


def is_private():
    return os.readlink("/proc/self/ns/net") != _first_network
