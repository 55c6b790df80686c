"""nfs_cache.py NODE PROGRAM: checks docs/internals/file-servers.md in a directory on NFS that NODE mounts too."""
import json
import os
import pathlib
import subprocess
import sys
import time

NODE, PROGRAM = sys.argv[1:]
RUN = ["omxsup", "run", "--on", NODE, "--stats=stats"]


def on_the_other_client(script):
    subprocess.run(["ssh", NODE, f"cd {os.getcwd()}; {script}"], check=True)


def check_coherence():
    guest = subprocess.Popen([*RUN, "python3", "-S", PROGRAM], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def last_of(expression, times=1):
        print(f"[{expression} for _ in range({times})][-1]", file=guest.stdin, flush=True)
        return guest.stdout.readline().strip()

    for name in "here", "there":
        assert last_of(f"os.path.exists('tree/{name}')", 200) == "False"
        if name == "here":
            pathlib.Path("tree/here").write_text("x")
        else:
            on_the_other_client("printf x >tree/there")
            assert last_of(f"'{name}' in os.listdir('tree')") == "True"
        assert last_of(f"open('tree/{name}').read()") == "x", f"a file that was made {name} is not seen"
    assert last_of("len(open('tree/0', 'rb').read())", 20) == "200000"
    on_the_other_client("printf new >tree/0")
    assert last_of("open('tree/0', 'rb').read()") == "b'new'", "an open does not see what another client has closed"
    guest.communicate()


def fetched_by_a_job():
    subprocess.run([*RUN, "sh", "-c", "tree/md5sum tree/? | cmp - sums"], check=True)
    return json.loads(pathlib.Path("stats").read_text())["file_bytes_fetched"]


os.mkdir("tree")
for number in range(10):
    pathlib.Path("tree", str(number)).write_bytes(os.urandom(200000))
subprocess.run("md5sum tree/? >sums && cp /usr/bin/md5sum tree", shell=True, check=True)
time.sleep(61)  # Only a file that is a minute old outlives a job.
first, second = fetched_by_a_job(), fetched_by_a_job()
assert second < os.path.getsize("tree/md5sum") <= first, f"the jobs have fetched {first} and {second} bytes"
check_coherence()
print(f"on NFS, two jobs fetch {first} and {second} bytes of programs")
