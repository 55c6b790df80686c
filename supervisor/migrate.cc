#include "supervisor/migrate.h"

#include "protocol/stderr.h"
#include "supervisor/asking.h"
#include "supervisor/attach.h"
#include "supervisor/greeting.h"

namespace omx {

namespace {

// A supervisor must not wait for a name, nor for who doesn't answer: it is told the address as numbers. Our own connection stays
// until it has one: a node looks who has connected.
Result<MovedFrame> take_along(HomePid pid, const Address& node, int connection) {
    auto there = node.is_unix ? node.text() : peer_address(connection);
    return there ? ask_to_move(pid, Wish::next_node, *there) : std::unexpected(there.error());
}

// By way of home, to a job of his own: who is at home, in a job or in none yet, or can't go straight.
Result<MovedFrame> move_to_other_node(HomePid pid, const std::string& to, const std::string& node_of_job) {
    if (!Address::parse(to))
        return fail(fmt::format("process {}: {}; any other node is named by its address, HOST:PORT", pid.value,
                                node_of_job.empty() ? "it is in no job yet" : "the node of its job is " + node_of_job));
    return take_on(pid, {.where = RunOptions::Where::on, .node = to, .command = {"migrate", std::to_string(pid.value)}});
}

Result<MovedFrame> move(const MoveOptions& o) {
    HomePid pid(o.pid);
    if (o.detach) return ask_to_move(pid, Wish::detach);
    if (o.to == "home") return ask_to_move(pid, Wish::home);
    if (!job_of(pid)) return move_to_other_node(pid, o.to, "");
    auto moved = ask_to_move(pid, Wish::away, o.to);
    if (!moved || moved->step != MovedFrame::Step::other_node) return moved;
    auto node = Address::parse(moved->text) ? moved->text : o.to;
    auto address = Address::parse(node);
    if (!address) return move_to_other_node(pid, node, moved->text);
    auto connection = connect_to(*address, kConnectMs);
    if (!connection) return std::unexpected(connection.error());
    if (auto on = take_along(pid, *address, connection->get()); on || was_interrupted()) return on;
    connection->reset();
    return move_to_other_node(pid, node, moved->text);
}

}  // namespace

int move_main(const MoveOptions& o) {
    let_interrupt_call_off();
    auto moved = move(o);
    if (!moved) {
        print_to_stderr("omxsup: {}\n", moved.error().what);
        if (was_interrupted()) raise(SIGINT);
        return kExitOurFailure;
    }
    say_it_moved(HomePid(o.pid), o.detach ? "let go" : o.to == "home" ? "home" : "on " + o.to, *moved);
    return 0;
}

}  // namespace omx
