"""What shells, batch systems and the C library put around a job, and a save has to keep."""
import os
import pathlib
import shutil
import signal

from context import supervisor_of
from harness.cluster import await_value
from saving import Saves

# The creator of a semaphore maps it under a temporary name, and the second program under its real one.
SEMAPHORE = """import subprocess
libc.sem_open.restype = ctypes.c_void_p
name = b"/save-test-%d" % os.getpid()
semaphore = ctypes.c_void_p(libc.sem_open(name, os.O_CREAT, 0o600, 0))
poster = subprocess.Popen([sys.executable, "-S", "-c", f'''import ctypes
libc = ctypes.CDLL(None); libc.sem_open.restype = ctypes.c_void_p
semaphore = ctypes.c_void_p(libc.sem_open({name}, 0))
print(flush=True); input(); libc.sem_post(semaphore)'''], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
poster.stdout.readline()
"""
SHARED_KB = "int(open('/proc/self/status').read().split('RssShmem:')[1].split()[0])"


def case_a_named_semaphore_stays_one_after_a_restore(ctx):
    saves = Saves(ctx)
    saves.save_and_end(saves.answerer(SEMAPHORE, "--home"))
    job = saves.restore()
    saves.answers(job, "poster.communicate(b'\\n') and (libc.sem_trywait(semaphore), libc.sem_unlink(name))", (0, 0))
    saves.finish(job)


def case_a_job_whose_parent_leads_only_a_process_group_is_restored(ctx):
    saves = Saves(ctx)
    # `timeout` founds a group, as a batch system does for its script.
    shell = saves.answerer("", "--home", before=["sh", "-c", 'timeout 1000 "$@"; exit', "sh"])
    saves.answers(shell, "os.getppid() == os.getpgrp() != os.getsid(0)", True)
    saves.save(saves.ask(shell, "os.getpid()"), "--exit")
    shell.communicate()
    job = saves.restore()
    saves.answers(job, "os.getppid() == os.getpgrp()", True)
    saves.finish(job)


def case_streams_that_a_shell_has_put_aside_keep_their_places(ctx):
    saves = Saves(ctx)
    for redirection in ">log 2>errors", "2>errors >log", "2>&1", ">&2":
        script = f"pause() {{ : 3>waiting; read; }}; pause {redirection}; echo OUT; echo ERR >&2"
        job = saves.start("run", "--home", "--name", "shell", "--", "bash", "-c", script)
        await_value((saves.work / "waiting").exists, bool, "the shell to wait")
        (saves.work / "waiting").unlink()
        saves.save_and_end(job)
        saves.ends(saves.restore(), 0, out=r"\AOUT\n\Z", err=r"\AERR\n\Z", given=b"\n")


def case_a_save_warns_of_input_that_it_leaves_behind(ctx):
    saves = Saves(ctx)
    job = saves.start("run", "--home", "--", "sh", "-c", "echo ready; exec sleep 1000")
    os.write(saves.ready(job).stdin.fileno(), b"unread\n")
    saves.call("save", "--exit", job.pid, saves.file, err="standard input is a pipe from outside with unread data")
    saves.ends(job, -signal.SIGKILL)
    saves.save_and_end(saves.answerer())
    saves.ends(saves.restore(before=["sh", "-c", 'exec "$@" </dev/null', "sh"]), 7, err="standard input was a pipe")


def case_a_restore_brings_back_shared_memory_and_the_directory_of_a_socket(ctx):
    saves = Saves(ctx)
    segment = pathlib.Path(f"/dev/shm/save-test-{os.getpid()}")
    job = saves.answerer(f"fd = os.open('{segment}', os.O_CREAT | os.O_RDWR); os.pwrite(fd, b'7', 32 << 20)\n"
                         "memory = mmap.mmap(fd, 0); os.mkdir('own'); name = os.path.abspath('own/socket')\n"
                         "listener = socket.socket(socket.AF_UNIX); listener.bind(name); listener.listen()", "--home")
    saves.save_and_end(job)
    segment.unlink()
    shutil.rmtree(saves.work / "own")
    job = saves.restore()
    saves.answers(job, "memory[-1:], socket.socket(socket.AF_UNIX).connect_ex(name)", (b"7", 0))
    saves.finish(job, err="/own: it is missing")
    job = saves.answerer(f"file = open('{segment}')")
    saves.call("save", job.pid, saves.file, err=f"a restore needs {segment}, which a reboot deletes")
    saves.finish(job)
    segment.unlink()


def case_a_save_leaves_sparse_shared_memory_sparse(ctx):
    saves = Saves(ctx)
    job = saves.answerer("memory = mmap.mmap(-1, 1 << 30); memory[1 << 29] = 5", "--home")
    saves.save(job.pid)
    saves.answers(job, f"{SHARED_KB} < 16384", True)
    saves.finish(job)
    job = saves.restore()
    saves.answers(job, f"memory[1 << 29], {SHARED_KB} < 16384", (5, True))
    saves.finish(job)


def case_the_cpu_time_of_children_on_a_node_is_saved(ctx):
    saves = Saves(ctx)
    job = saves.answerer("if not os.fork():\n    while time.process_time() < 0.3: pass\n    os._exit(0)\nos.wait()",
                         *saves.on_node())
    saves.save_and_end(job)
    job = saves.restore()
    saves.answers(job, "0.25 < sum(os.times()[2:4]) < 0.6 or os.times()", True)
    saves.finish(job)


def case_nohup_protects_a_restored_job(ctx):
    saves = Saves(ctx)
    setup = "signal.signal(signal.SIGUSR1, lambda *_: os.write(1, b'USR1\\n'))"
    saves.save_and_end(saves.answerer(setup))
    job = saves.restore(before=["nohup"])
    saves.answers(job, "6 * 7", 42)
    # The lower number would be passed on first.
    job.send_signal(signal.SIGHUP), job.send_signal(signal.SIGUSR1)
    saves.says(job, "USR1")
    saves.finish(job)


def case_a_save_waits_for_a_supervisor_that_is_too_slow_for_a_listing(ctx):
    saves = Saves(ctx)
    job = saves.answerer("", "--home", "--name", "slow")
    listed, supervisor = saves.jobs()[0], supervisor_of(job.pid)
    for word in "slow", job.pid:
        os.kill(supervisor, signal.SIGSTOP)
        saver = saves.start("save", word, saves.file)
        # By the end of these, the saver's first listing has given up too.
        saves.jobs(), saves.jobs()
        os.kill(supervisor, signal.SIGCONT)
        saves.ends(saver, 0)
        ctx.expect(saves.info()["id"] == listed["id"], f"the save has the id {saves.info()['id']}")
    saves.finish(job)
