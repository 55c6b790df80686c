"""What the checks share: the two machines, accounts that last for one check, and jobs whose end can be awaited."""
import itertools
import json
import shlex

from machines import await_value, expect

# It computes until there is a file called "stop".
BUSY = "until [ -e stop ]; do for ((n = 0; n < 5000; n++)); do :; done; done; echo finished"
numbers = itertools.count(2000)


class Job:
    """`omxsup run` in the background, which outlasts the login."""

    def __init__(self, machine, user, options, omxsup="omxsup"):
        self.machine, self.user, self.omxsup = machine, user, omxsup
        self.directory = f"job{next(numbers)}"
        script = f"{omxsup} run {options} -- bash -c {shlex.quote(BUSY)} & echo $! >pid; wait $!; echo $? >status"
        self.pid = int(machine.run(user, f"mkdir {self.directory}; cd {self.directory}; "
                                         f"setsid bash -c {shlex.quote(script)} >output 2>messages </dev/null & "
                                         "until [ -s pid ]; do sleep 0.1; done; cat pid"))

    def read(self, name):
        return self.machine.call(self.user, f"cat {self.directory}/{name}").stdout

    def place(self):
        rows = json.loads(self.machine.run(self.user, f"{self.omxsup} ps --json"))
        return next((row["place"] for row in rows if row["pid"] == self.pid), "home")

    def await_place(self, place):
        await_value(lambda: (self.place(), self.read("messages")), lambda seen: seen[0] == place, f"the job on {place}")
        return self

    def move_to(self, place):
        self.machine.run(self.user, f"{self.omxsup} migrate {self.pid} {place}")
        return self.await_place(place)

    def finish(self):
        self.machine.run(self.user, f"touch {self.directory}/stop")
        status = await_value(lambda: self.read("status"), bool, "the job's end")
        expect((status, self.read("output")) == ("0\n", "finished\n"), f"the job gave {status}{self.read('messages')}")


class Lab:
    def __init__(self, here, there, package, release, guests):
        self.here, self.there, self.package, self.release, self.guests = here, there, package, release, guests
        self.machines, self.undoing, self.figures = (here, there), [], []

    def account(self, homes="/home"):
        """A new user of both machines."""
        uid = next(numbers)
        name = f"user{uid}"
        for machine in self.machines:
            machine.run("root", f"useradd --uid {uid} --shell /bin/bash --create-home --base-dir {homes} {name} 2>&1")
            self.undo(machine, f"loginctl disable-linger {name}; systemctl kill --signal=KILL user-{uid}.slice; "
                               f"systemctl stop user-{uid}.slice")
        return name

    def cluster(self, user, omxsup="omxsup"):
        system = "--system" if user == "root" else ""
        for machine in self.machines if system else ():
            self.undo(machine, "omxsup cluster leave --system --force")
        return self.here.run(user, f"{omxsup} cluster init {system}; {omxsup} cluster add {system} vm2")

    def install(self, machine):
        machine.put(self.package, "/root/omxsup.deb")
        machine.run("root", "dpkg --install omxsup.deb")

    def undo(self, machine, script):
        """Root runs it after the check."""
        self.undoing.append((machine, script))

    def clean_up(self):
        while self.undoing:
            machine, script = self.undoing.pop()
            machine.call("root", "set +e; " + script)
        for machine in self.machines:
            for user in machine.users - {"root"}:
                machine.log_out(user)

    def await_nodes(self, user, names, omxsup="omxsup"):
        def usable():
            rows = json.loads(self.here.call(user, f"{omxsup} nodes --json").stdout or "[]")
            return sorted(row["name"] for row in rows if row["usable"] and row["age_ms"] < 3000)
        await_value(usable, names.__eq__, f"the nodes {names}")
