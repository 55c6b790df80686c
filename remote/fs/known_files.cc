// Files that guests open again and again, and that stay as they are: a compiler's headers, libraries, the directories of an interpreter's
// modules. Home has told of them with its answer to an open (FileAhead::path), and takes the name back when that is over (names.h). So
// the next guest gets his descriptor here, and home hears of it behind all that it is told anyway (supervisor/fs/promised_files.h).
//
// Its number has to be known, too: free_numbers.h.
#include <fcntl.h>
#include <sys/syscall.h>

#include <algorithm>

#include "remote/fs/metadata_cache.h"
#include "remote/fs/read_ahead.h"
#include "remote/session/one_way_calls.h"

namespace omx {

namespace {
constexpr size_t kMostBytes = 16 << 20;

// One text, as if it lay in a guest.
class TextMemory : public GuestMemory {
public:
    TextMemory(const std::string& text, GuestAddr at) : text_(std::as_bytes(std::span(text.c_str(), text.size() + 1))), at_(at) {}
    size_t read(GuestAddr from, std::span<std::byte> out) override {
        auto offset = from.value - at_.value;
        if (offset >= text_.size()) return 0;
        auto part = text_.subspan(offset).first(std::min(out.size(), text_.size() - offset));
        std::ranges::copy(part, out.begin());
        return part.size();
    }
    size_t write(GuestAddr, View) override { return 0; }
    size_t writable(GuestAddr, size_t) override { return 0; }

private:
    View text_;
    GuestAddr at_;
};
}  // namespace

void MetadataCache::note_known_file(const FileAhead& told, View body) {
    if (told.path.empty()) return;
    auto known = known_files_.find(told.path);
    if (known != known_files_.end() && known->second.data() == body.data()) return;                 // it comes from here
    auto name = names_.find(told.path, "", true);
    if (told.is_directory() ? !name.facts : name.kind != NameKind::file) return;                    // taken back already
    if (known_bytes_ + body.size() > kMostBytes) known_files_.clear(), known_bytes_ = 0, known = known_files_.end();
    if (known != known_files_.end()) known_bytes_ -= known->second.size();
    known_files_.insert_or_assign(told.path, Bytes(body.begin(), body.end()));
    known_bytes_ += body.size();
}

// Those, and all that lies below them.
void MetadataCache::forget_known_files(const ToldDirectory& told) {
    for (auto& name : told.names) {
        auto path = (told.path == "/" ? "" : told.path) + "/" + name.name;
        for (auto at = known_files_.lower_bound(path); at != known_files_.end() && at->first.starts_with(path);) {
            bool is_meant = at->first.size() == path.size() || at->first[path.size()] == '/';
            if (is_meant) known_bytes_ -= at->second.size();
            at = is_meant ? known_files_.erase(at) : std::next(at);
        }
    }
}

// False: home has to be asked.
bool MetadataCache::opens_known_file(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    bool opens = nr == SYS_openat || nr == SYS_open, apart = p.alone && !p.may_share && !p.lender.value;
    auto known = opens ? known_files_.find(std::exchange(found_file_, {})) : known_files_.end();
    auto free = p.free_numbers.lowest();
    if (known == known_files_.end() || !free || !apart || !t.may_run_ahead()) return false;
    uint64_t path = args[nr == SYS_openat], flags = args[nr == SYS_openat ? 2 : 1];
    auto told = FileAhead::decode(View(known->second));
    if (!told || !told->holds_for(flags) || (told->lib && !contents_.known(told->lib->file))) return false;
    if ((told->lib && p.threads.size() > 1) || others_change_numbers(guests_, t)) return false;
    auto number = *free;
    // As home's deputy is to know it, by the path that it was promised at.
    OneWayCall call{t.tid, SYS_openat, {static_cast<uint64_t>(AT_FDCWD), path, flags, 0, 0, static_cast<uint64_t>(number)}};
    Writer w(call.body);
    TextMemory text(known->first, GuestAddr(path));
    if (!encode_call(t.tid, call.nr, call.args, text, w)) return false;
    one_way_.tell_later(std::move(call));
    t.told++;
    p.free_numbers.opened(number);
    Reply reply{.head = {.result = number}, .attachment = View(known->second)};
    hooks_.note_ahead(t, {.notification = notification, .nr = nr, .args = args}, reply);
    if (p.ahead && p.ahead->lib) contents_.want(p.ahead->lib->file, [&](Result<SharedFd> content) { p.ahead->lib->content = *content; });
    one_way_.count_lookups(nr);
    p.listener->answer(notification, number);
    return true;
}

}  // namespace omx
