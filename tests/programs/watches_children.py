"""Starts a child that computes and grows when it gets a line, and prints in JSON what each interface says of it."""
import json
import os
import resource
import subprocess
import sys

CHILD = """
import sys, time
input()
memory = b"x" * (100 << 20)
while time.process_time() < 0.5:
    pass
print(flush=True)
sys.stdin.read()"""

child = subprocess.Popen([sys.executable, "-c", "print(flush=True)" + CHILD], stdin=subprocess.PIPE,
                         stdout=subprocess.PIPE, bufsize=0)
child.stdout.readline()
print(child.pid, flush=True)
input()
child.stdin.write(b"\n")
child.stdout.readline()
with open(f"/proc/{child.pid}/stat") as stat, open(f"/proc/{child.pid}/statm") as statm:
    fields, pages = stat.read().rpartition(")")[2].split(), statm.read().split()
with open(f"/proc/{child.pid}/status") as status:
    kib = {line.split(":")[0]: int(line.split()[1]) for line in status if line.startswith("Vm")}
child.stdin.close()
waited = os.wait4(child.pid, 0)[2]
children, times = resource.getrusage(resource.RUSAGE_CHILDREN), os.times()
print(json.dumps({
    "cpu_s": {"stat": (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"),
              "wait4": waited.ru_utime + waited.ru_stime, "getrusage": children.ru_utime + children.ru_stime,
              "times": times.children_user + times.children_system},
    "mib": {"stat": int(fields[21]) >> 8, "statm": int(pages[1]) >> 8, "VmRSS": kib["VmRSS"] >> 10,
            "VmHWM": kib["VmHWM"] >> 10, "wait4": waited.ru_maxrss >> 10, "getrusage": children.ru_maxrss >> 10}}))
