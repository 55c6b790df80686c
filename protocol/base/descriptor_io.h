// Blocking input and output that goes on until it is complete, and pairs of descriptors. All are closed on exec.
#pragma once
#include <sys/socket.h>

#include <cstdint>
#include <functional>
#include <optional>

#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

struct PipeEnds {
    UniqueFd reader, writer;
};
Result<PipeEnds> make_pipe(int flags = 0);
Result<std::pair<UniqueFd, UniqueFd>> make_socket_pair(int type = SOCK_SEQPACKET);

// Reads from the current position. It stops early once it has at least `enough_bytes`.
Result<std::string> read_to_end(int fd, size_t enough_bytes = SIZE_MAX);
Result<std::string> read_text_file(const std::string& path, size_t enough_bytes = SIZE_MAX);
// Without its newline. Empty if the file cannot be read.
std::string first_line(const std::string& path);
// The number at the start of a file of /proc or /sys.
std::optional<uint64_t> number_in_file(const std::string& path);
inline uint64_t kernel_setting(const std::string& path, uint64_t otherwise) {
    return number_in_file(path).value_or(otherwise);
}

// The error begins with `failure`.
Status write_text(int fd, std::string_view text, std::string_view failure);
// The file must exist.
Status write_text_file(const std::string& path, std::string_view text);
// A reader sees the old file or the new one, which only its owner may read. That is first written under a name that
// ends in kDraftSuffix, and `finish` gets its descriptor. If that returns false, errno says why.
constexpr std::string_view kDraftSuffix = ".new";
Status replace_file(const std::string& path, std::string_view text, std::string_view failure,
                    const std::function<bool(int)>& finish = {});

// A memfd carries bytes of any length to another process.
Result<UniqueFd> make_memory_file(const char* name, View content);
Result<Bytes> read_memory_file(int fd, size_t most_bytes = SIZE_MAX);

}  // namespace omx
