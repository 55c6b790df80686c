#include "protocol/base/descriptor_io.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/mman.h>

#include <array>
#include <charconv>

#include "protocol/base/waiting.h"

namespace omx {

Result<PipeEnds> make_pipe(int flags) {
    std::array<int, 2> ends{};
    if (pipe2(ends.data(), flags | O_CLOEXEC) != 0) return fail_errno("pipe");
    return PipeEnds{UniqueFd(ends[0]), UniqueFd(ends[1])};
}

Result<std::pair<UniqueFd, UniqueFd>> make_socket_pair(int type) {
    std::array<int, 2> ends{};
    if (socketpair(AF_UNIX, type | SOCK_CLOEXEC, 0, ends.data()) != 0) return fail_errno("socketpair");
    return std::pair(UniqueFd(ends[0]), UniqueFd(ends[1]));
}

// Files of /proc report no size, and most are short.
Result<std::string> read_to_end(int fd, size_t enough_bytes) {
    std::string text;
    std::array<char, 16384> piece;
    while (text.size() < enough_bytes) {
        auto got = TEMP_FAILURE_RETRY(read(fd, piece.data(), piece.size()));
        if (got < 0) return fail_errno("read");
        if (got == 0) break;
        text.append(piece.data(), static_cast<size_t>(got));
    }
    return text;
}

Result<std::string> read_text_file(const std::string& path, size_t enough_bytes) {
    const UniqueFd file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file) return fail_errno(path);
    auto text = read_to_end(file.get(), enough_bytes);
    if (!text) return fail_errno(path, text.error().code);
    return text;
}

std::string first_line(const std::string& path) {
    auto text = read_text_file(path).value_or("");
    return text.substr(0, text.find('\n'));
}

std::optional<uint64_t> number_in_file(const std::string& path) {
    const auto text = first_line(path);
    uint64_t number = 0;
    return std::from_chars(text.data(), text.data() + text.size(), number).ec == std::errc() ? std::optional(number)
                                                                                             : std::nullopt;
}

Status write_text(int fd, std::string_view text, std::string_view failure) {
    while (!text.empty()) {
        auto written = write(fd, text.data(), text.size());
        if (written >= 0)
            text.remove_prefix(static_cast<size_t>(written));
        else if (errno == EAGAIN)  // The program may have made a shared standard error non-blocking.
            await_events(fd, POLLOUT);
        else if (errno != EINTR)
            return fail_errno(failure);
    }
    return {};
}

// The kernel takes a setting in one write, or not at all.
Status write_text_file(const std::string& path, std::string_view text) {
    const UniqueFd file(open(path.c_str(), O_WRONLY | O_TRUNC | O_CLOEXEC));
    if (file && write(file.get(), text.data(), text.size()) == std::ssize(text)) return {};
    const int error = errno;
    return fail_errno("can't write " + path, error);
}

Status replace_file(const std::string& path, std::string_view text, std::string_view failure,
                    const std::function<bool(int)>& finish) {
    auto draft = (path + ".XXXXXX").append(kDraftSuffix);
    const int file = mkostemps(draft.data(), kDraftSuffix.size(), O_CLOEXEC);
    if (file < 0) return fail_errno(failure);
    auto done = write_text(file, text, failure);
    if (done && finish && !finish(file)) done = fail_errno(failure);
    // NFS reports a full disk only at the close.
    if (close(file) < 0 && done) done = fail_errno(failure);
    if (done && rename(draft.c_str(), path.c_str()) < 0) done = fail_errno(failure);
    if (!done) unlink(draft.c_str());
    return done;
}

Result<UniqueFd> make_memory_file(const char* name, View content) {
    UniqueFd file(memfd_create(name, MFD_CLOEXEC));
    if (!file || write(file.get(), content.data(), content.size()) != std::ssize(content)) return fail_errno(name);
    return file;
}

Result<Bytes> read_memory_file(int fd, size_t most_bytes) {
    const auto size = lseek(fd, 0, SEEK_END);
    if (size < 0 || std::cmp_greater(size, most_bytes)) return fail_errno("lseek", size < 0 ? errno : EFBIG);
    Bytes content(static_cast<size_t>(size));
    if (pread(fd, content.data(), content.size(), 0) != size) return fail_errno("pread");
    return content;
}

}  // namespace omx
