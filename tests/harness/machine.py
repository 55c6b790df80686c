"""A test host with several accounts. It sees this machine's programs, but has its own /etc and /usr/local/bin."""
import json
import os
import subprocess

from .cluster import ip
from .processes import Child, descendants

BOOT = """
set -e
hostname "$1"
mount -t tmpfs -o mode=755 files "$2"
cp -a /etc "$2/etc"
rm -rf "$2/etc/omxsup"
mount --bind "$2/etc" /etc
for directory in /usr/local/bin /var/log /run; do mount -t tmpfs -o mode=755 files $directory; done
mkdir /run/root /run/tools
echo up
exec env --ignore-signal=CHLD cat
"""


class Machine:
    def __init__(self, cluster, name, cpu=None):
        self.stage, self.cpu, number = cluster.stage, cpu, len(cluster.hosts) + 2
        self.address, self.cable = f"10.98.0.{number}", f"cable{number}"
        files = os.path.join(self.stage.directory, name)
        os.mkdir(files)
        self.init = Child(["unshare", "--net", "--mount-proc", "--uts", "--pid", "--fork", "sh", "-c", BOOT, "sh", name,
                           files], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if self.init.stdout.readline() != b"up\n":
            raise RuntimeError(f"machine {name} did not come up")
        cluster.hosts.append(self)
        self.pid = descendants(self.init.pid)[0]
        network = ["nsenter", f"--net=/proc/{self.pid}/ns/net"]
        ip("link", "add", self.cable, "type", "veth", "peer", "name", "eth0", "netns", self.pid)
        ip("link", "set", self.cable, "master", "bridge", "up")
        ip("address", "add", self.address + "/24", "dev", "eth0", inside=network)
        for interface in "eth0", "lo":
            ip("link", "set", interface, "up", inside=network)

    def words(self, uid, *words):
        """The user's program is the installed one, and root's is the one under test."""
        pin = [] if self.cpu is None else ["taskset", "-c", str(self.cpu)]
        words = [self.stage.omxsup if word == "omxsup" and uid == 0 else str(word) for word in words]
        return [*pin, "nsenter", f"--target={self.pid}", "--net", "--mount", "--uts", "--pid", f"--setuid={uid}",
                f"--setgid={uid}", "env", "-i", f"HOME=/run/{uid or 'root'}",
                "PATH=/run/tools:/usr/local/bin:/usr/bin:/bin", "OMXSUP_GUEST_NICE=0", *words]

    def start(self, uid, *words):
        return Child(self.words(uid, *words), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def call(self, uid, *words):
        """Returns (status, stdout, stderr) as text."""
        process = self.start(uid, *words)
        out, err = process.communicate(timeout=self.stage.timeout_s)
        return process.returncode, out.decode(), err.decode()

    def omxsup(self, uid, *words):
        """Returns what the command prints. It has to succeed."""
        status, out, err = self.call(uid, "omxsup", *words)
        if status != 0:
            raise RuntimeError(f"omxsup {words} of user {uid} ended with {status}: {err}")
        return out

    def json(self, uid, *words):
        return json.loads(self.omxsup(uid, *words, "--json"))

    def path(self, inside):
        return f"/proc/{self.pid}/root{inside}"

    def add_tool(self, name, script):
        with open(self.path(f"/run/tools/{name}"), "w") as file:
            file.write(f"#!/bin/sh\n{script}\n")
        os.chmod(file.name, 0o755)
