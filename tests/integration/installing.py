"""What `meson install` and the packages put in place, used from there."""
import pathlib
import shutil
import subprocess

from harness.cluster import await_value
from interface import FLAGS
from policy_rules import SOURCE
from secure_links import hosts
from top_screen import in_tmux


def case_the_packages_work_outside_the_checkout(ctx):
    if not shutil.which("dpkg-deb"):
        ctx.skip("a .deb needs dpkg")
    root = pathlib.Path(ctx.stage.directory, "root")
    deb, tarball = subprocess.check_output([SOURCE / "supervisor/packaging/make-packages", ctx.options.build, root],
                                           text=True).split()
    subprocess.run(["dpkg-deb", "-x", deb, root], check=True)
    ctx.stage.omxsup = str(root / "usr/bin/omxsup")
    libraries = next(root.glob("usr/lib/*/pkgconfig")).parent
    for unit in "usr/lib/systemd/system/omxsup.service", "usr/lib/systemd/user/omxsup-cluster.service":
        ctx.expect('ExecStart="/usr/bin/omxsup" node' in (root / unit).read_text(), f"{unit} starts another program")
    with hosts(ctx) as cluster:
        def run(line):
            process = cluster.start("bash", "-ec", line, PATH=f"{root}/usr/bin:/usr/bin:/bin",
                                    LD_LIBRARY_PATH=str(libraries),
                                    PKG_CONFIG_SYSROOT_DIR=str(root), PKG_CONFIG_PATH=f"{libraries}/pkgconfig")
            out, err = process.communicate(timeout=ctx.stage.timeout_s)
            ctx.expect(process.returncode == 0, f"{line}: {process.returncode} {err}")
            return out.decode()

        run(f"tar xf {tarball}; cmp omxsup-*/omxsup {ctx.stage.omxsup}; "
            "file omxsup-*/omxsup | grep 'statically.*, stripped'")
        manual = run(f"zcat {root}/usr/share/man/man[135]/*")
        missing = [word for word in " ".join([*FLAGS.values(), "deny-paths omxsup_hint"]).split() if word not in manual]
        ctx.expect(not missing, f"the manual pages lack {missing}")
        cluster.daemon("--name=here")
        cluster.host("there").daemon()
        await_value(cluster.usable_nodes, ["here", "there"].__eq__, "both nodes")
        examples = root / "usr/share/doc/omxsup/examples/library"
        for linking in "", "-static":
            said = run(f"cc -Wall -Werror {linking} {examples}/tour.c $(pkg-config --cflags --libs omxsup); "
                       "omxsup run ./a.out")
            ctx.expect([line.split(":")[0] for line in said.splitlines()] == ["home", "there"], said)
        ctx.expect("in no job of omxsup" in run("! ./a.out 2>&1"), "outside a job the library does not say so")
        said = run(f"omxsup run --on 10.98.0.2 python3 {examples}/phases.py")
        ctx.expect(said == "computed at there\nwrote 2666664666667000000 at home\n", said)


def case_shells_complete_commands_and_options(ctx):
    work = pathlib.Path(ctx.stage.work)
    (work / "omxsup").symlink_to(ctx.stage.omxsup)
    # fish would otherwise start a process that reads all manual pages.
    ctx.run(["mkdir", "-p", ".local/share/fish/generated_completions", ".cache/fish/generated_completions"])
    for shell, option, loading in (("bash", "--norc", "source ./_omxsup"), ("fish", "--no-config", "source ./_omxsup"),
                                   ("zsh", "-f", "fpath+=~; autoload compinit; compinit -u")):
        shutil.copy(SOURCE / f"supervisor/packaging/completion.{shell}", work / "_omxsup")
        with in_tmux(ctx, "env", f"PATH={work}:/usr/bin:/bin", shell, option) as tmux:
            tmux.shows("^loaded", after=[loading + "; printf '\\nloaded\\n'", "Enter"])
            for typed, whole in (("ctl exp", "ctl expel"), ("run --on a:1 --io", "run --on a:1 --io-bound"),
                                 ("migrate 1 bal", "migrate 1 balance"), ("run sha256s", "run sha256sum")):
                tmux.shows(f"omxsup {whole} end", after=["C-u", "omxsup " + typed, "Tab", "e", "nd"])
        ctx.complaints += ctx.stage.leftover_processes()
