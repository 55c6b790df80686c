"""A save keeps each kind of state that docs/reference/saving.md lists. programs/keeps_state.py examines it."""
import re

from saving import PROGRAMS, PYTHON, QUIET, Saves


def undisturbed(saves, job):
    return job


def saved_and_running_on(saves, job):
    saves.save(job.pid)
    return job


def restored(saves, job):
    saves.save_and_end(job)
    return saves.restore()


def restored_twice_and_on_a_node(saves, job):
    saves.save_and_end(job)
    job = saves.restored()
    saves.save_and_end(job)
    return saves.restored(*saves.on_node())


def keeps(ctx, kind):
    saves = Saves(ctx)
    words = [*PYTHON, ctx.stage.reachable(PROGRAMS / "keeps_state.py"), kind]
    on_node = [ctx.stage.omxsup, "run", *saves.on_node(), "--"]
    for prefix, way in (([], undisturbed), ([], saved_and_running_on), (on_node, saved_and_running_on), ([], restored),
                        (on_node, restored_twice_and_on_a_node)):
        ctx.stage.fresh_work()
        job = way(saves, saves.ready(ctx.start([*prefix, *words])))
        status, out, err = ctx.end(job, b"\n")
        ctx.expect((status, out) == (7, b"kept\n") and re.match(QUIET, err.decode()),
                   f"{way.__name__}, begun {'on a node' if prefix else 'in no job'}: {status} {out!r}\n{err.decode()}")


def case_a_save_keeps_processes(ctx):
    keeps(ctx, "processes")


def case_a_save_keeps_threads(ctx):
    keeps(ctx, "threads")


def case_a_save_keeps_memory(ctx):
    keeps(ctx, "memory")


def case_a_save_keeps_signals_and_timers(ctx):
    keeps(ctx, "signals")


def case_a_save_keeps_settings(ctx):
    keeps(ctx, "settings")


def case_a_save_keeps_files(ctx):
    keeps(ctx, "files")


def case_a_save_keeps_pipes_and_sockets(ctx):
    keeps(ctx, "channels")


def case_a_save_keeps_other_descriptors(ctx):
    keeps(ctx, "descriptors")
