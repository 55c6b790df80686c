#include "remote/daemon/helpers/export_process.h"

#include <fcntl.h>
#include <linux/pkt_sched.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/socket.h>

#include "protocol/base/descriptor_limit.h"
#include "protocol/security/key_store.h"
#include "protocol/transport/descriptor_message.h"
#include "protocol/wire/frames.h"
#include "remote/base/node_log.h"
#include "remote/daemon/main/sandbox.h"
#include "remote/files/exports/export_server.h"

namespace omx {
namespace {

constexpr int kPriorityOfFiles = TC_PRIO_FILLER;

Status make_pair(UniqueFd& one, UniqueFd& other) {
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return fail_errno("socketpair");
    one.reset(ends[0]), other.reset(ends[1]);
    return {};
}

Result<ExportTree> open_tree(const std::vector<std::string>& exports) {
    return ExportTree::open(exports, KeyStore::of_user().directory());
}

}  // namespace

Status ExportProcess::configure(const std::vector<std::string>& exports, unsigned patience_s) {
    patience_s_ = patience_s;
    if (exports == exports_) return {};
    stop();
    exports_.clear();
    OMX_TRY(open_tree(exports));
    if (!workers_end_) OMX_TRY(make_pair(workers_end_, servers_end_));
    exports_ = exports;
    return start();
}

Status ExportProcess::start() {
    UniqueFd its;
    OMX_TRY(make_pair(server_, its));
    pid_t daemon = getpid(), pid = fork();
    if (pid != 0) return pid < 0 ? fail_errno("can't start the file server") : Status();
    prctl(PR_SET_NAME, "omxsup-files");
    if (!die_with_parent(daemon) || !keep_descriptors_only(std::array{its.get(), servers_end_.get()})) _exit(1);
    raise_limit_of_files();
    auto tree = open_tree(exports_);
    if (!tree) node_log(tree.error().what), _exit(1);
    run_export_server(*tree, its.get(), servers_end_.get(), patience_s_);
}

Status ExportProcess::hand_over(const Visitor& visitor, int socket, int key_pipe) {
    if (exports_.empty()) return fail(std::string(files::kNoExports));
    if (pollfd end{server_.get(), POLLIN, 0}; !server_ || poll(&end, 1, 0) != 0) OMX_TRY(start());
    served_.emplace(visitor.text(), visitor);
    std::array descriptors{socket, key_pipe};
    return send_message(server_.get(), to_bytes(FileClient{visitor.host, visitor.uid, visitor.user}),
                        std::span(descriptors).first(key_pipe < 0 ? 1 : 2));
}

UniqueFd ExportProcess::door_for_worker() const {
    return UniqueFd(exports_.empty() ? -1 : fcntl(workers_end_.get(), F_DUPFD_CLOEXEC, 3));
}

bool take_files_preface(int socket) {
    FrameHeader header{};
    return !is_for_files(socket) && recv(socket, &header, sizeof header, MSG_DONTWAIT) == sizeof header &&
           setsockopt(socket, SOL_SOCKET, SO_PRIORITY, &kPriorityOfFiles, sizeof kPriorityOfFiles) == 0;
}

bool is_for_files(int socket) {
    int priority = 0;
    socklen_t bytes = sizeof priority;
    return getsockopt(socket, SOL_SOCKET, SO_PRIORITY, &priority, &bytes) == 0 && priority == kPriorityOfFiles;
}

}  // namespace omx
