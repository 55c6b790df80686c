#include "remote/daemon/helpers/export_process.h"

#include <fcntl.h>
#include <linux/pkt_sched.h>
#include <poll.h>
#include <sys/socket.h>

#include "protocol/base/child_process.h"
#include "protocol/base/descriptor_limit.h"
#include "protocol/security/key_store.h"
#include "protocol/transport/descriptor_message.h"
#include "remote/base/node_log.h"
#include "remote/files/exports/export_server.h"

namespace omx {
namespace {

constexpr int kPriorityOfFiles = TC_PRIO_FILLER;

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
    if (!workers_end_) std::tie(workers_end_, servers_end_) = OMX_VALUE(make_socket_pair());
    exports_ = exports;
    return start();
}

Status ExportProcess::start() {
    UniqueFd its;
    std::tie(server_, its) = OMX_VALUE(make_socket_pair());
    OMX_TRY(start_helper("omxsup-files", {its.get(), servers_end_.get()}, [&] {
        raise_limit_of_files();
        auto tree = open_tree(exports_);
        if (tree) run_export_server(*tree, its.get(), servers_end_.get(), patience_s_);
        node_log(tree.error().what);
        return 1;
    }));
    return {};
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
