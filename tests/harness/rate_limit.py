"""Slows down what a network device of a test's own namespaces sends."""
import contextlib
import subprocess


@contextlib.contextmanager
def rate_limit(device, rate, host=None):
    inside = ["nsenter", f"--net=/proc/{host.pid}/ns/net"] if host else []

    def change(verb, *words):
        subprocess.run([*inside, "tc", "qdisc", verb, "dev", device, "root", *words], check=True)
    change("add", "tbf", "rate", rate, "burst", "128k", "limit", "8m")
    try:
        yield
    finally:
        change("del")
