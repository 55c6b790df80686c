"""Names of files that change at home while a guest elsewhere asks for them."""
import os
import random
import shutil
import subprocess

from context import FAR_MODES, read_line

PARTS = ["a", "b", "c"]


def some_path(chance):
    return "/".join(chance.choice(PARTS) for _ in range(chance.randint(1, 3)))


def change(chance, top):
    """One of the things that people do to their files; some can't be done as they lie just now."""
    at, to = (os.path.join(top, some_path(chance)) for _ in range(2))
    try:
        match chance.randint(0, 6):
            case 0 | 1: os.mkdir(at)
            case 2: open(at, "x").close()
            case 3: os.symlink(chance.choice(["a", "../b", top + "/c", "nothing"]), at)
            case 4: os.rename(at, to)
            case 5: os.unlink(at)
            case 6: shutil.rmtree(at)
    except OSError:
        pass


def case_names_changed_by_others(ctx):
    """Whatever has changed before it was asked, a guest away hears what one at home hears."""
    top = os.path.join(ctx.stage.work, "names")
    for mode in FAR_MODES:
        os.makedirs(top + "/a")
        os.chmod(top, 0o755)
        chance = random.Random(ctx.stage.seed)
        guests = [ctx.start(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
                  for words in ([ctx.guest("tells_what_is_there")], ctx.stage.words(mode, [ctx.guest("tells_what_is_there")]))]
        for step in range(400):
            for _ in range(chance.randint(0, 3)):
                change(chance, top)
            question = (chance.choice(["", ">"]) if step % 20 == 0 else "") + chance.choice([top + "/", top + "/", "", "../"]) + some_path(chance)
            heard = []
            for guest in guests:
                guest.stdin.write(question.encode() + b"\n")
                guest.stdin.flush()
                heard.append(guest.stdout.readline())
            ctx.expect(heard[0] == heard[1], f"{mode}, step {step}: {question} is {heard[1]!r}, natively {heard[0]!r}")
            if heard[0] != heard[1]:
                break
        for guest in guests:
            guest.stdin.close()
            guest.wait(timeout=ctx.stage.timeout_s)
        shutil.rmtree(top)


def case_another_directory_of_that_name(ctx):
    """Who is in a directory stays in it when it is moved, and hears nothing of what has taken its place."""
    top = os.path.join(ctx.stage.work, "places")
    for mode in FAR_MODES:
        os.makedirs(top + "/here")
        os.chmod(top, 0o755)
        guest = ctx.start(ctx.stage.words(mode, [ctx.guest("tells_what_is_there")]))

        def ask(question):
            guest.stdin.write(question.encode() + b"\n")
            guest.stdin.flush()
            return guest.stdout.readline()
        ask(f">{top}/here")
        for number in range(20):                       # home begins to tell of names, and none of these lies there
            ask(f"/none{number}")
        os.rename(top + "/here", top + "/there")
        os.mkdir(top + "/here")
        open(top + "/here/new", "x").close()
        heard = [ask("new") for _ in range(3)]
        ctx.expect(heard == [b"2  2 2 2 0 0 2\n"] * 3, f"{mode}: {heard}")
        guest.stdin.close()
        guest.wait(timeout=ctx.stage.timeout_s)
        shutil.rmtree(top)


def case_a_file_that_is_waited_for_is_seen(ctx):
    """By who asks for nothing else meanwhile, and has long been answered by his node."""
    script = ("import os\nfor there in False, True:\n    for _ in range(1000): os.path.exists('awaited')\n"
              "    print(flush=True)\n    while os.path.exists('awaited') == there: pass\n")
    path = os.path.join(ctx.stage.work, "awaited")
    for mode in FAR_MODES:
        process = ctx.start(ctx.stage.words(mode, ["/usr/bin/python3", "-c", script]))
        for act in lambda: open(path, "x").close(), lambda: os.unlink(path):
            read_line(process.stdout.fileno(), ctx.stage.timeout_s)
            act()
        got = ctx.end(process)
        ctx.expect(got == (0, b"", b""), f"{mode}: {got}")
