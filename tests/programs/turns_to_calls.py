"""Computes, and then makes many calls of the kind that its argument names."""
import multiprocessing
import os
import socket
import sqlite3
import sys
import threading

NAME = f"turns{os.getpid()}"


def compute(rounds=10_000_000):
    sum(i * i for i in range(rounds))


def ping_pong(ping, await_pong, await_ping, pong):
    is_parent = os.fork() != 0
    for step in ((ping, await_pong) if is_parent else (await_ping, pong)) * 40_000:
        step()
    os.wait() if is_parent else os._exit(0)


def database():
    connection = sqlite3.connect(NAME, isolation_level=None)
    for statement in ["pragma synchronous=off", "create table t(x)"] + ["insert into t values(1)"] * 5000:
        connection.execute(statement)
    os.unlink(NAME)


def files(count=10_000):
    for _ in range(count):
        open(NAME, "w").close()
        os.unlink(NAME)


def pipes():
    there, back = os.pipe(), os.pipe()
    ping_pong(lambda: os.write(there[1], b"x"), lambda: os.read(back[0], 1),
              lambda: os.read(there[0], 1), lambda: os.write(back[1], b"x"))


def sockets():
    near, far = socket.socketpair()
    ping_pong(lambda: near.send(b"x"), lambda: near.recv(1), lambda: far.recv(1), lambda: far.send(b"x"))


def semaphores():
    there, back = multiprocessing.Semaphore(0), multiprocessing.Semaphore(0)
    ping_pong(there.release, back.acquire, there.acquire, back.release)


def alternating():
    for _ in range(3):
        files(3000)
        compute(5_000_000)


def threads():
    for _ in range(10_000):
        thread = threading.Thread()
        thread.start()
        thread.join()


if sys.argv[1] != "threads":
    compute()
globals()[sys.argv[1]]()
