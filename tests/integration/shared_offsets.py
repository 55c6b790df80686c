"""The node holds an offset only if nobody else can use it (docs/internals/delegations.md#read-ahead)."""
from delegations import Guest, let_age, stats_of, users_file

RECORDS = b"".join(b"%04d" % number for number in range(9999))


def case_a_holder_that_proc_does_not_show_shares_the_guests_offset(ctx):
    """The second descriptor waits in a socket's queue."""
    let_age(users_file(ctx, "file", RECORDS), 0.05)
    guest = Guest(ctx)
    guest.does("f = os.open('file', os.O_RDWR); ours, theirs = socket.socketpair(); socket.send_fds(ours, [b'x'], [f])")
    for turn in range(0, 303, 101):
        guest.gives("[os.read(f, 4) for _ in range(100)][-1]", b"%04d" % (turn + 99))
        guest.does("g = socket.recv_fds(theirs, 1, 1)[1][0]; os.read(g, 4)")
        guest.gives("os.lseek(f, 0, os.SEEK_CUR)", 4 * (turn + 101))
        guest.does("socket.send_fds(ours, [b'x'], [g]); os.close(g)")
    guest.has_served("read", 0)


def case_a_redirected_file_keeps_its_offset_on_the_node(ctx):
    let_age(users_file(ctx, "file", RECORDS), 0.05)
    for script in "dd if=file bs=40 status=none of=/dev/null", "dd bs=40 status=none of=/dev/null <file; true":
        reads = stats_of(ctx, ["bash", "-c", script])["calls"]["read"]
        ctx.expect(reads["served_on_node"] > 900, f"{script}: {reads}")
