#include "protocol/metadata/file_ahead.h"
#include "protocol/base/dirents.h"
#include <climits>

namespace omx {

namespace {
bool is_list(View names) {
    size_t at = 0;
    while (auto bytes = entry_at(names, at).bytes) at += bytes;
    return at == names.size();
}
}  // namespace

bool FileAhead::holds_for(uint64_t open_flags) const {
    constexpr uint64_t large_file = 0100000;             // every file's here; glibc's O_LARGEFILE is 0
    auto kept = open_flags & ~(O_CLOEXEC | O_NOCTTY | large_file);
    uint64_t harmless = is_directory() ? O_DIRECTORY | O_NONBLOCK : 0;
    return !(kept & ~harmless) && kept == (static_cast<uint32_t>(flags) & ~large_file);
}

void FileAhead::encode(Writer& w) const {
    w.put(facts);
    w.put(flags);
    w.put(uint8_t{plain});
    w.bytes(beginning);
    w.text(path);
    if (!lib) return;
    lib->file.encode(w);
    w.put(uint8_t{lib->executable});
}

Result<FileAhead> FileAhead::decode(View body) {
    Reader in(body);
    FileAhead a;
    a.facts = in.get<struct stat>();
    a.flags = in.get<int32_t>();
    auto plain = in.get<uint8_t>();
    a.plain = plain == 1;
    a.beginning = in.bytes();
    a.path = in.text();
    bool fits = a.is_directory() ? is_list(a.beginning) : static_cast<int64_t>(a.beginning.size()) <= a.facts.st_size;
    if (plain > 1 || a.beginning.size() > kMostBytes || !fits || a.path.size() >= PATH_MAX) in.refuse();
    if (in.ok() && in.left() > 0) {
        auto file = FileKey::read(in);
        auto executable = in.get<uint8_t>();
        if (executable > 1) in.refuse();
        a.lib = {file, executable == 1};
    }
    if (!in.finished()) return fail("what home sent about a file makes no sense");
    return a;
}

}  // namespace omx
