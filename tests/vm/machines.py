"""Two QEMU machines on a bridge in a network namespace of their own. They reach nothing else."""
import os
import shlex
import socket
import subprocess
import time

from image import MACHINES, SUBNET, address_of, mac_of

PATIENCE_S = 180
KERNEL_OPTIONS = "root=/dev/vda rw console=ttyS0 net.ifnames=0 mitigations=off cryptomgr.notests quiet"


class Failure(Exception):
    pass


def expect(condition, otherwise):
    if not condition:
        raise Failure(otherwise)


def await_value(look, is_wanted, what, patience_s=PATIENCE_S):
    end = time.monotonic() + patience_s
    while not is_wanted(value := look()):
        expect(time.monotonic() < end, f"waited {patience_s} s for {what}; last seen: {value!r}")
        time.sleep(0.5)
    return value


class Network:
    def __enter__(self):
        self.holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; read -r line"], stdin=subprocess.PIPE,
                                       stdout=subprocess.PIPE)
        self.holder.stdout.readline()
        self.inside = ["nsenter", f"--net=/proc/{self.holder.pid}/ns/net"]
        commands = ["link add lab up address 52:54:00:58:00:fe type bridge", f"address add {SUBNET}.254/24 dev lab"]
        for number in MACHINES:
            commands += [f"tuntap add tap{number} mode tap", f"link set tap{number} master lab up"]
        subprocess.run([*self.inside, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
        return self

    def __exit__(self, *error):
        self.holder.communicate(b"\n")


class Machine:
    def __init__(self, number, image, network, directory):
        self.number, self.image, self.network, self.emulator, self.users = number, image, network, None, set()
        self.name, self.address = f"vm{number}", address_of(number)
        self.disk, self.monitor, self.console = (directory / f"{self.name}.{end}" for end in ("qcow2", "socket", "log"))
        self.kernel = image.kernels()[0 if number == 1 else -1]
        subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", image.disk, self.disk],
                       check=True)

    def power_on(self, cpu):
        self.cpu = cpu
        self.emulator = subprocess.Popen(
            [*self.network.inside, "setpriv", "--pdeathsig=KILL", "qemu-system-x86_64", "-nodefaults", "-display",
             "none",
             "-accel", "tcg", "-cpu", f"{cpu},check=off", "-m", "2048", "-kernel", self.kernel,
             "-initrd", str(self.kernel).replace("vmlinuz-", "initrd.img-"),
             "-append", f"{KERNEL_OPTIONS} systemd.hostname={self.name}",
             "-drive", f"file={self.disk},if=virtio,cache=unsafe", "-device", "virtio-rng-pci",
             "-netdev", f"tap,id=lab,ifname=tap{self.number},script=no,downscript=no",
             "-device", f"virtio-net-pci,netdev=lab,mac={mac_of(self.number)},romfile=",
             "-serial", f"file:{self.console}", "-monitor", f"unix:{self.monitor},server,nowait"],
            stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def power_off(self):
        self.log_out()
        if self.emulator:
            self.emulator.kill()
            self.emulator.wait()

    def boot_id(self):
        """Empty until users can log in."""
        expect(self.emulator.poll() is None, f"the emulator of {self.name} has ended; see {self.console}")
        return self.call("root", "test ! -e /run/nologin && cat /proc/sys/kernel/random/boot_id", ConnectTimeout=10,
                         ControlPath="none").stdout

    def await_boot(self, former=""):
        await_value(self.boot_id, lambda now: now not in ("", former), f"{self.name} to boot", 600)

    def reboot(self):
        former = self.boot_id()
        self.call("root", "systemctl reboot")
        self.log_out()
        self.await_boot(former)

    def sleep(self, seconds):
        """As in a suspend, its CLOCK_MONOTONIC stands still meanwhile."""
        with socket.socket(socket.AF_UNIX) as monitor:
            monitor.connect(str(self.monitor))
            monitor.sendall(b"stop\n")
            time.sleep(seconds)
            monitor.sendall(b"cont\n")
            await_value(self.boot_id, bool, f"{self.name} to wake")

    def _ssh(self, user, **options):
        options = {"IdentitiesOnly": "yes", "UserKnownHostsFile": self.image.known_hosts, "UpdateHostKeys": "no",
                   "BatchMode": "yes", "ConnectTimeout": PATIENCE_S, "ControlMaster": "auto", "ControlPersist": 300,
                   "ControlPath": f"{self.monitor}.%r", **options}
        return [*self.network.inside, "ssh", "-F", "none", "-i", self.image.key,
                *(f"-o{name}={value}" for name, value in options.items()), f"{user}@{self.address}"]

    def call(self, user, script, stdin=subprocess.DEVNULL, **options):
        """A user stays logged in until `log_out`, because a login takes seconds."""
        self.users.add(user)
        return subprocess.run([*self._ssh(user, **options), "bash -lec " + shlex.quote(script)],
                              stdin=stdin, capture_output=True, text=True, errors="replace", timeout=3 * PATIENCE_S)

    def log_out(self, *users):
        for user in users or tuple(self.users):
            subprocess.run([*self._ssh(user), "-Oexit"], capture_output=True, check=False)
            self.users.discard(user)

    def run(self, user, script, **how):
        """Returns what the script prints. It has to succeed."""
        done = self.call(user, script, **how)
        expect(done.returncode == 0,
               f"{user}@{self.name}: `{script}` gave {done.returncode}:\n{done.stdout}{done.stderr}")
        return done.stdout

    def refused(self, user, script):
        """Returns the message of a command that has to exit with status 125."""
        done = self.call(user, script)
        expect(done.returncode == 125,
               f"{user}@{self.name}: `{script}` gave {done.returncode}:\n{done.stdout}{done.stderr}")
        return done.stderr

    def put(self, path, destination):
        with open(path, "rb") as file:
            self.run("root", f"install -D -m {os.stat(path).st_mode & 0o777:o} /dev/stdin {destination}", stdin=file)
