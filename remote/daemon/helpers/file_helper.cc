#include "remote/daemon/helpers/file_helper.h"

#include <algorithm>

#include "loader/os/local_files.h"
#include "protocol/base/child_process.h"

namespace omx {

void FileHelper::ask(Bytes request, OnAnswer on_answer) {
    requests_.emplace_back(std::move(request), std::move(on_answer));
    send_next();
}

Status FileHelper::start() {
    auto [ours, its] = OMX_VALUE(make_socket_pair());
    OMX_TRY(start_helper("omxsup-settings", {its.get()}, [this, socket = its.get()] {
        while (auto message = receive_message(socket)) {
            auto request = text_of_long_message(*message);
            if (!request || !send_long_message(socket, work_(*request))) return 1;
        }
        return 0;
    }));
    helper_.watch(std::move(ours), [this] { on_readable(); });
    return {};
}

void FileHelper::send_next() {
    while (!is_working_ && !requests_.empty()) {
        auto sent = helper_ ? Status() : start();
        if (sent) sent = send_long_message(helper_.get(), requests_.front().first);
        is_working_ = sent.has_value();
        if (!sent) answer(std::unexpected(sent.error()));
    }
}

void FileHelper::on_readable() {
    auto message = receive_message(helper_.get());
    if (!message) helper_.reset();
    if (std::exchange(is_working_, false))
        answer(message ? text_of_long_message(*message) : fail("the process for the node's settings has died"));
    send_next();
}

void FileHelper::answer(Result<Bytes> bytes) {
    auto on_answer = std::move(requests_.front().second);
    requests_.pop_front();
    on_answer(std::move(bytes));
}

// A child finds out, because is_local_path keeps a descriptor that later forks would close and then go on using.
bool any_is_served(const std::vector<std::string>& paths) {
    auto answer = ask_child([&] { return std::ranges::all_of(paths, is_local_path) ? "" : "served"; });
    return answer && !answer->text.empty();
}

Status send_long_message(int over, View text) {
    const auto file = make_memory_file("message", text);
    if (!file) return fail_errno("can't pass on the node's settings", file.error().code);
    return send_message(over, std::array{kLongMessage}, std::array{file->get()});
}

Result<Bytes> text_of_long_message(const DescriptorMessage& message) {
    if (message.descriptors.empty()) return fail("no descriptor is left for the node's settings; raise `ulimit -n`");
    return read_memory_file(message.descriptors[0].get());
}

}  // namespace omx
