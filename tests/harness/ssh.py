"""A real sshd for one test. ssh starts it as its ProxyCommand, unless the test makes it listen."""
import os
import pathlib
import shutil
import subprocess

from . import processes
from .user import User

SSHD = shutil.which("sshd", path="/usr/sbin:/usr/bin:/sbin")


class SshHost:
    """Every host name leads to it. It runs as an ordinary user, whose shell prints some noise, as many do."""

    def __init__(self, stage, passphrase=""):
        self.client = stage.user
        self.user = User("nobody") if stage.user.uid == 0 else stage.user
        self.directory = pathlib.Path(stage.directory, "ssh")
        self.home, self.bin = self.directory / "home", self.directory / "bin"
        self.cache = self.home / ".cache/omxsup"
        self.place = f"{self.user.name}@there"
        for directory in self.directory, self.home, self.bin:
            directory.mkdir(0o755)
        self.user.give(self.home)
        host_key, key = self._make_key("host_key", "", self.user), self._make_key("key", passphrase, self.client)
        self.write("known_hosts", "* " + host_key)
        self.write("authorized_keys", key)
        self._configure_server()
        self._configure_client(f"ProxyCommand {self.directory}/sshd -i -E /dev/null")
        self.path = f"{self.bin}:{stage.environment()['PATH']}"

    def write(self, name, text, mode=0o644):
        path = self.directory / name
        path.write_text(text)
        path.chmod(mode)
        return path

    def _make_key(self, name, passphrase, owner):
        path = self.directory / name
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", passphrase, "-f", path], check=True)
        owner.give(path)
        return path.with_suffix(".pub").read_text()

    def _configure_server(self):
        here, user = self.directory, self.user
        shell = self.write("shell", '#!/bin/sh\nprintf "Welcome\\nno newline"\nexec /bin/sh "$@"\n', 0o755)
        self.write("passwd", f"{user.name}:x:{user.uid}:{user.gid}::{self.home}:{shell}\n")
        self.write("group", f"users:x:{user.gid}:\n")
        self.write("sshd_config", f"HostKey {here}/host_key\nAuthorizedKeysFile {here}/authorized_keys\n"
                                  "StrictModes no\nUsePAM no\nPasswordAuthentication no\n"
                                  "KbdInteractiveAuthentication no\nDisableForwarding yes\n")
        drop = f"setpriv --reuid={user.uid} --regid={user.gid} --clear-groups" if self.client.uid == 0 else ""
        self.write("sshd", f"#!/bin/sh\necho >>{self.home}/../logins\n[ ! -e {here}/unreachable ] || exit 1\n"
                           f"exec setsid {drop} env LD_PRELOAD=libnss_wrapper.so NSS_WRAPPER_PASSWD={here}/passwd "
                           f"NSS_WRAPPER_GROUP={here}/group {SSHD} -f {here}/sshd_config \"$@\"\n", 0o755)
        self.write("logins", "", 0o666)

    def _configure_client(self, way):
        here = self.directory
        self.write("config", f"User {self.user.name}\n{way}\nIdentityFile {here}/key\n"
                             f"IdentitiesOnly yes\nUserKnownHostsFile {here}/known_hosts\nStrictHostKeyChecking yes\n"
                             "RequestTTY force\nRemoteCommand false\n")
        self.write("bin/ssh", f'#!/bin/sh\nSHELL=/bin/sh exec {shutil.which("ssh")} -F {here}/config "$@"\n', 0o755)

    def listen(self, inside, address):
        """From now on ssh goes by the network, to an sshd that the command `inside` starts in another namespace."""
        self._configure_client(f"HostName {address}\nPort 2222")
        drop = ["setpriv", f"--reuid={self.client.uid}", f"--regid={self.client.gid}", "--clear-groups"]
        sshd = subprocess.Popen([*inside, *drop, self.directory / "sshd", "-D", "-e", "-p2222", "-oPidFile=none",
                                 f"-oListenAddress={address}"], stderr=subprocess.PIPE, text=True)
        if "listening" not in (line := sshd.stderr.readline()):
            raise RuntimeError(f"sshd did not start: {line}")
        return sshd

    def logins(self):
        """The number of attempts so far."""
        return len((self.directory / "logins").read_text())

    def set_reachable(self, reachable):
        if reachable:
            os.unlink(self.directory / "unreachable")
        else:
            self.write("unreachable", "")

    @staticmethod
    def clients():
        return [pid for pid in processes.descendants() if processes.name_of(pid) == "ssh"
                and not processes.has_ended(pid)]

    def cut(self):
        processes.kill_all(self.clients())
