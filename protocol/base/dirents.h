// What getdents64(2) gives: one struct linux_dirent64 behind the other, which C libraries don't have.
#pragma once
#include "protocol/base/bytes.h"
#include <cstring>
#include <string_view>

namespace omx {

struct DirEntry {
    std::string_view name;
    uint64_t next = 0;           // where the list goes on, for lseek(2)
    uint8_t type = 0;            // DT_…
    size_t bytes = 0;            // 0: there is none
};

// The entry that begins there; none, too, where the list makes no sense.
inline DirEntry entry_at(View list, size_t at) {
    constexpr size_t next_at = 8, length_at = 16, name_at = 19;
    DirEntry e;
    uint16_t bytes = 0;
    if (at + name_at >= list.size()) return {};
    std::memcpy(&e.next, list.data() + at + next_at, sizeof e.next);
    std::memcpy(&bytes, list.data() + at + length_at, sizeof bytes);
    if (bytes <= name_at || at + bytes > list.size()) return {};
    auto name = reinterpret_cast<const char*>(list.data() + at + name_at);
    e.name = {name, strnlen(name, bytes - name_at)};
    e.bytes = bytes;
    e.type = static_cast<uint8_t>(list[at + name_at - 1]);
    return e;
}

}  // namespace omx
