"""Jobs whose files come from a FUSE server that can be frozen. The thread that traces must never wait for it.

A scenario is a function that gets a `Job` (served_jobs.py). It runs natively and under omxsup, with the same results.
"""
import itertools
import select

from harness import processes
from served_jobs import HOME, LAZY_NODE, NODE, READERS, Site, await_true

OWN_NAMESPACE = ("unshare", "--map-root-user", "--mount")
PROGRAMS = (
    "exec m/bin/actor", "exec ./to_actor", "fexec m/bin/actor", "exec m/bin/loaded", "exec m/missing",
    "exec m/data", "dlopen m/lib/small.so", "sh m/bin/script one; ./script two; m/true; m/bin/damaged 2>&1",
    "sh PATH=m/bin:$PATH LD_LIBRARY_PATH=m/lib LD_PRELOAD=small.so env echo three", "spawn",
    "sh cd to_mount && /bin/echo four >printed 2>&1 && cat <printed")
FILES = (
    "stat m/data", "stat m/link", "stat to_data", "stat m/missing", "list m/lib", "open to_data", "read",
    "pread 200000", "create m/written", "write", "change", "lock", "sh cat m/written", "close",
    "sh mv m/written m/renamed && rm m/renamed", "map", "touch", "pass_path", "unmap", "pass_arguments", "signal_stack",
    "raise", "chdir to_mount", "stat data", "list .", "sh ls /proc/$PPID/cwd/lib")
# A guest comes home for some of these.
SHARED_MAPPINGS = ("view m/big", "view m/small", "share m/shared", "store", "unshare")
HOLDINGS = ("exec m/bin/enclosed", "chdir m", "open m/data", "read", "create m/written", "write", "lock", "map",
            "signal_stack", "switch_stack")
USES = ("read", "write", "touch", "pass_path", "raise")
TRIPS = ((HOME, NODE), (NODE, LAZY_NODE), (LAZY_NODE, HOME))
# What a process does first, what it then waits in, and the request that is held. An exec closes the descriptor.
HELD_WAITS = (((), "open m/data", "open"), (("open m/data",), "exec m/bin/actor", "flush"))
# What a process does before the server stops, and what it then waits in. It has no descriptor that needs a flush.
KILLABLE_WAITS = (
    ((), "stat m/data"), ((), "open m/data"), ((), "list m/lib"), ((), "exec m/bin/actor"), (("map",), "touch"),
    (("map",), "pass_path"), (("signal_stack",), "raise"), (("chdir m",), "exec bin/actor"),
    (("exec m/bin/actor",), "stat m/data"))
# Natively these last until the server has answered the flush.
LASTING_WAITS = ((("open m/data",), "read"), (("create m/written",), "write"), (("open m/data",), "exit 0"),
                 (("open m/data",), "exec /bin/true"))


def do_at(job, actor, place, commands):
    for command in commands:
        actor.do(command)
        job.expect_at(actor, place)


def programs(job, places=(HOME, NODE)):
    for place in places:
        actor = job.new_actor(place)
        do_at(job, actor, place, PROGRAMS)
        actor.exit()


def files(job, places=(HOME, NODE)):
    for place in places:
        actor = job.new_actor(place)
        do_at(job, actor, place, FILES)
        for command in SHARED_MAPPINGS:
            job.move(actor, place)
            actor.do(command)
        actor.exit()


def guests(job):
    programs(job, [NODE])
    files(job, [NODE])


def lazy_guests(job):
    files(job, [LAZY_NODE])


def hold(job, actor, command, holds):
    """Returns whether a request is held before the command is over."""
    job.begin(f"{command}, with a request held")
    job.server.thaw(holds)
    actor.send(command)
    await_true(lambda: job.server.held or has_answer(actor), "a request", job.patience_s)
    return bool(job.server.held)


def has_answer(actor):
    return bool(select.select([actor.socket], [], [], 0)[0])


def drop_pages(job):
    """An open makes the kernel drop a file's pages. Whoever then reads a process's code or stack asks the server."""
    job.first.do("sh : <m/system/libc.so.6 <m/bin/actor <m/arguments <m/small")


def use_holdings(job, actor):
    actor.do(*USES)
    job.first.do("test_locks m/written")


def moves(job):
    actor = job.new_actor(HOME)
    actor.do(*HOLDINGS)
    for place in NODE, LAZY_NODE, HOME:
        actor.do("receive")
        drop_pages(job)
        job.move(actor, place)
        actor.do("a line for the waiting call")
        use_holdings(job, actor)
        child = actor.fork()
        child.do("touch")
        job.expect_at(child, place)
        child.exit()
    actor.do("share m/shared", "store")
    job.move(actor, NODE)
    actor.do("store", "touch")
    job.move(actor, HOME)
    actor.do("store", "unshare")
    job.move(actor, NODE)
    actor.exit()


def recoveries(job):
    actor = job.new_actor(HOME)
    actor.do(*HOLDINGS)
    for place in NODE, LAZY_NODE:
        job.move(actor, place)
        use_holdings(job, actor)
        drop_pages(job)
        job.recover(actor)
        use_holdings(job, actor)


def attachments(job):
    """The whole family is attached, and with it a server that was started in it."""
    actor = job.first.fork()
    actor.do(*HOLDINGS, "receive")
    drop_pages(job)
    if not job.is_native:
        job.attach_all()
    actor.do("a line for the waiting call")
    use_holdings(job, actor)
    job.expect_at(actor, NODE)
    if not job.is_native:
        job.begin("detach")
        job.omxsup("detach", actor.pid)
    use_holdings(job, actor)


def waiters_that_move(job):
    """A process cannot stop while the server holds its request, so its move has to wait."""
    for (start, goal), wait in itertools.product(TRIPS, HELD_WAITS):
        actor = job.new_actor(start)
        actor.do(*wait[0])
        hold(job, actor, wait[1], lambda request: not request.is_from_omxsup() and request.operation == wait[2])
        answers = [] if job.is_native else job.ask_to_move(actor, goal)
        job.expect_progress()
        job.server.thaw(job.inspect)
        job.results.append(actor.receive())
        list(answers)
        actor.do("stat m/data")
        actor.exit()


def travelling_server(job):
    """It moves while it holds a request, which must not be lost."""
    actor = job.new_actor(NODE)
    actor.do("open m/sparse")
    for number, place in enumerate((NODE, LAZY_NODE, HOME, NODE)):
        job.server.thaw(lambda request: request.operation == "read")
        actor.send(f"pread {number << 20}")
        await_true(lambda: job.server.held, "the read")
        job.move(job.server, place)
        job.server.thaw(job.inspect)
        job.results.append(actor.receive())
    guests(job)


def stop_in(job, actor, preparations, command):
    """Returns when the server is stopped and has a request. A node may need none, because it has a copy."""
    actor.do(*preparations)
    job.stop_server()
    job.begin(f"{command} after {preparations}, with the server stopped")
    actor.send(command)
    await_true(lambda: job.server.count_unanswered() or has_answer(actor), "the request")


def kills(job):
    job.server.thaw()
    for place, wait in itertools.product((HOME, NODE), KILLABLE_WAITS + LASTING_WAITS):
        actor = job.new_actor(place)
        stop_in(job, actor, *wait)
        job.expect_progress()
        actor.kill()
        if wait in LASTING_WAITS:
            job.expect_progress()
            job.server.resume()
        actor.reap()
        job.server.resume()


def kills_while_starting(job):
    """The kill comes at every third request of an exec. The server has read that one, so the kill may wait."""
    for place in HOME, NODE:
        for last in itertools.count(0, 3):
            actor, numbers = job.new_actor(place), itertools.count()
            is_held = hold(job, actor, "exec m/bin/actor", lambda request: next(numbers) >= last)
            actor.kill()
            job.expect_progress()
            job.server.thaw()
            actor.reap()
            if not is_held:
                break
    # The number of requests is not the native one.
    job.results[:] = sorted(set(job.results))


def kills_while_moving(job):
    """Natively the process only sleeps, so SIGKILL ends it at once."""
    job.server.thaw()
    for start, goal in TRIPS:
        actor = job.new_actor(start)
        actor.do("exec m/bin/actor", "map")
        job.stop_server()
        if not job.is_native:
            job.begin(f"move from {start} to {goal}, with the server stopped")
            move = job.start_move(actor, goal)
            await_true(lambda: job.server.count_unanswered() or move.poll() is not None, "the move to need the server")
        job.expect_all_else_to_work()
        job.begin(f"kill in the move from {start} to {goal}, with the server stopped")
        actor.kill()
        actor.reap()
        job.server.resume()


def killed_server(job):
    """Its death ends every wait with an error."""
    job.server.thaw()
    actors = [job.new_actor(place) for place in (HOME, NODE)]
    # The kernel makes one lookup at a time in each directory.
    for actor, directory in zip(actors, ("bin", "lib")):
        actor.do(f"chdir m/{directory}")
    job.stop_server()
    job.begin("exec, with the server stopped")
    for count, actor in enumerate(actors):
        actor.send("exec ./program")
        await_true(lambda: job.server.count_unanswered() > count, "the request")
    job.expect_all_else_to_work()
    processes.kill_all([job.server.pid])
    job.results += [actor.receive() for actor in actors]


def overlapping_reads(job):
    """The server answers no read until it has one from each guest."""
    actors = [job.new_actor(NODE)]
    actors[0].do("open m/sparse")
    actors += [actors[0].fork() for _ in range(READERS - 1)]
    for commands in ([f"pread {n << 20}" for n in range(READERS)], [f"exec m/bin/{n}" for n in range(READERS)]):
        job.server.thaw(lambda request: request.operation == "read")
        job.begin(f"eight times {commands[0]}")
        for actor, command in zip(actors, commands):
            actor.send(command)
        await_true(lambda: len({(each.path, each.offset >> 20) for each in job.server.held}) == READERS,
                   "a read of each guest", job.patience_s)
        job.expect_all_else_to_work()
        job.server.thaw()
        for actor in actors:
            job.results.append(actor.receive())
            job.expect_at(actor, NODE)


def held_locks(job):
    """A sendfile holds the lock of its pipe while it waits for the server, and the reader of that pipe is a guest."""
    sends = "import os; file = os.open('m/sparse', 0); [os.sendfile(1, file, n << 20, 60000) for n in range(4)]"
    job.server.thaw(lambda request: request.operation == "read" and job.expect_progress())
    job.new_actor(NODE).do(f'sh /usr/bin/python3 -Sc "{sends}" | dd bs=500 status=none of=/dev/null')


def replaced_files(job):
    """The kernel keeps one inode for the path, although the server has another file there."""
    actor = job.new_actor(NODE)
    maps = "maps.append(mmap.mmap(os.open('m/f', 0), 0, access=mmap.ACCESS_COPY)); print(maps[-1][:1])"
    steps = "; ".join(f"open('new', 'w').write('{n}' * 9000); os.rename('new', 'source/f'); {maps}" for n in range(2))
    actor.do(f'sh /usr/bin/python3 -Sc "import mmap, os; maps = []; {steps}"')


def case_a_lock_that_is_held_for_a_server_in_the_job_stops_no_supervisor(ctx):
    site = Site(ctx)
    site.compare(held_locks, site.on_node)


def case_a_file_that_is_replaced_on_its_server_is_mapped_anew(ctx):
    site = Site(ctx)
    site.compare(replaced_files, site.on_node, server="outside")


def case_programs_from_a_server_in_the_job(ctx):
    site = Site(ctx)
    site.compare(programs, site.balanced)
    site.compare(programs, [*site.balanced, "--wide"], under=OWN_NAMESPACE)


def case_files_from_a_server_in_the_job(ctx):
    site = Site(ctx)
    site.compare(files, site.balanced)
    site.compare(guests, site.on_node, under=OWN_NAMESPACE)


def case_files_from_a_server_outside_the_job(ctx):
    site = Site(ctx)
    site.compare(guests, [*site.on_node, "--wide"], server="outside")
    site.compare(lazy_guests, [*site.balanced, "--recover=off"], server="outside")


def case_a_process_moves_with_served_files(ctx):
    site = Site(ctx)
    site.compare(moves, site.balanced)
    site.compare(moves, site.on_node, under=OWN_NAMESPACE)


def case_a_process_is_recovered_with_served_files(ctx):
    site = Site(ctx)
    site.compare(recoveries, site.balanced)
    site.compare(recoveries, [*site.on_node, "--recover=always"], server="outside")


def case_omxsup_runs_with_its_output_on_a_file_server(ctx):
    site = Site(ctx)
    site.compare(recoveries, site.balanced, server="outside", starts_on_mount=True)


def case_a_process_is_attached_with_served_files(ctx):
    site = Site(ctx)
    site.compare(attachments, [], server="outside")
    site.compare(attachments, [])


def case_a_file_server_moves(ctx):
    site = Site(ctx)
    site.compare(travelling_server, site.on_node)


def case_sigkill_works_while_a_file_server_is_stopped(ctx):
    site = Site(ctx)
    site.compare(kills, site.balanced)
    site.compare(killed_server, site.balanced)


def case_sigkill_works_while_omxsup_waits_for_a_file_server(ctx):
    site = Site(ctx)
    site.compare(kills_while_starting, site.on_node)
    site.compare(kills_while_moving, site.balanced)


def case_a_process_is_asked_to_move_while_it_waits_for_a_file_server(ctx):
    site = Site(ctx)
    site.compare(waiters_that_move, site.on_node)


def case_reads_of_a_slow_file_overlap(ctx):
    site = Site(ctx)
    site.compare(overlapping_reads, site.on_node, server="outside")
