#include "protocol/syscalls/written_runs.h"

#include <sys/socket.h>

#include <algorithm>

#include "protocol/base/dirents.h"
#include "protocol/syscalls/marshal_sizes.h"

namespace omx {
namespace {

class RunList {
public:
    explicit RunList(View buffer) : buffer_(buffer) {}

    void add(size_t offset, size_t bytes) {
        if (offset >= buffer_.size() || bytes == 0) return;
        bytes = std::min(bytes, buffer_.size() - offset);
        if (!runs_.empty() && runs_.back().offset + runs_.back().bytes == offset)
            runs_.back().bytes += bytes;
        else
            runs_.push_back({.offset = offset, .bytes = bytes});
    }

    void add_changed(View before, size_t certain) {
        add(0, certain);
        for (size_t at = certain; at < buffer_.size(); ++at)
            if (buffer_[at] != before[at]) add(at, 1);
    }

    void add_poll_events() {
        for (size_t at = 0; at < buffer_.size(); at += sizeof(pollfd))
            add(at + offsetof(pollfd, revents), sizeof(pollfd::revents));
    }

    // These are si_signo, si_errno and si_code, and then si_pid, si_uid and si_status.
    void add_child_info() {
        constexpr size_t kThreeFields = 12;
        constexpr size_t kUnionAt = 16;
        add(0, kThreeFields);
        add(kUnionAt, kThreeFields);
    }

    void add_dirents() {
        constexpr size_t kNameAt = 19;
        size_t at = 0;
        for (auto entry = entry_at(buffer_, at); entry.bytes; entry = entry_at(buffer_, at)) {
            add(at, std::min(kNameAt + entry.name.size() + 1, entry.bytes));
            at += entry.bytes;
        }
    }

    // The type of such an entry is its last byte.
    void add_old_dirents() {
        constexpr size_t kLengthAt = 16;
        constexpr size_t kNameAt = 18;
        for (size_t at = 0; at + kNameAt < buffer_.size();) {
            const size_t bytes = marshal::load<uint16_t>(&buffer_[at + kLengthAt]);
            if (bytes < kNameAt + 2 || bytes > buffer_.size() - at) return;
            const auto name = buffer_.subspan(at + kNameAt, bytes - kNameAt - 2);
            const auto length = static_cast<size_t>(std::ranges::find(name, std::byte{0}) - name.begin());
            add(at, kNameAt + length + 1);
            add(at + bytes - 1, 1);
            at += bytes;
        }
    }

    void add_control_messages() {
        for (size_t at = 0; at + sizeof(cmsghdr) <= buffer_.size();) {
            const auto bytes = marshal::load<size_t>(&buffer_[at + offsetof(cmsghdr, cmsg_len)]);
            if (bytes < sizeof(cmsghdr) || bytes > buffer_.size() - at) return;
            add(at, bytes);
            at += CMSG_ALIGN(bytes);
        }
    }

    std::vector<ByteRun> take() { return std::move(runs_); }

private:
    View buffer_;
    std::vector<ByteRun> runs_;
};

}  // namespace

std::vector<ByteRun> written_runs(WrittenBytes rule, View after, View before, size_t certain) {
    RunList runs(after);
    switch (rule) {
        case WrittenBytes::all:
            runs.add(0, after.size());
            break;
        case WrittenBytes::changed:
            runs.add_changed(before, certain);
            break;
        case WrittenBytes::all_if_changed:
            if (!std::ranges::equal(after, before.first(after.size()))) runs.add(0, after.size());
            break;
        case WrittenBytes::poll_events:
            runs.add_poll_events();
            break;
        case WrittenBytes::child_info:
            runs.add_child_info();
            break;
        case WrittenBytes::dirents:
            runs.add_dirents();
            break;
        case WrittenBytes::old_dirents:
            runs.add_old_dirents();
            break;
        case WrittenBytes::control_messages:
            runs.add_control_messages();
            break;
    }
    return runs.take();
}

}  // namespace omx
