// Who walks through a tree reads a directory and then asks for each file in it, one by one: find, du, tar, rsync. So with the answer
// for one go the facts of those that come next, straight to where the guest's island looks for them (struct omx_entries): as if it
// had asked a little earlier. They hold until anything else comes to the guest, and for some milliseconds.
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/island/island.h"
#include "protocol/base/dirents.h"
#include "supervisor/fs/metadata_server.h"
#include "supervisor/process/deputy_injector.h"

namespace omx {

namespace {
constexpr size_t kMostListedBytes = 256 << 10;
constexpr size_t kDeepestWalk = 8;                     // on the way down to where it is
constexpr unsigned kFirstAtOnce = 4, kMostAtOnce = 32;

bool is_itself(std::string_view name) { return name == "." || name == ".."; }

// Where it stands, looked for from there on and round; the end of the list if it isn't there.
size_t find_entry(View names, std::string_view name, size_t from) {
    auto look = [&](size_t at, size_t end) {
        while (at < end && entry_at(names, at).bytes && entry_at(names, at).name != name) at += entry_at(names, at).bytes;
        return at;
    };
    auto at = look(from, names.size());
    if (at < names.size()) return at;
    at = look(0, from);
    return at < from ? at : names.size();
}

// How many bytes it has taken; 0: there is no room, or it isn't there any more.
size_t put_entry(int directory, std::string_view name, std::span<std::byte> to) {
    struct stat facts;
    size_t bytes = (sizeof(omx_entry) + name.size() + 7) & ~size_t{7};
    static_assert(sizeof facts == sizeof omx_entry::facts);
    if (bytes > to.size() || fstatat(directory, std::string(name).c_str(), &facts, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT) < 0) return 0;
    omx_entry head{.bytes = static_cast<uint16_t>(bytes), .name_bytes = static_cast<uint16_t>(name.size()), .zero = 0, .facts = {}};
    std::memcpy(head.facts, &facts, sizeof facts);
    std::memcpy(to.data(), &head, sizeof head);
    std::memcpy(to.data() + sizeof head, name.data(), name.size());
    return bytes;
}
}  // namespace

// Nothing is asked ahead of a file server, which may be gone.
void MetadataServer::note_listed(Thread& t, int64_t result) {
    auto& p = *t.process;
    auto& call = t.call.active()->call;
    if (call.nr != SYS_getdents64 || result <= 0 || call.outs.empty() || !direct_ || !may_tell_ahead(p)) return;
    auto directory = borrow_descriptor(t, static_cast<int>(call.guest[0]));
    struct stat itself;
    if (!directory || fstat(directory->get(), &itself) < 0 || !SharedFiles::one_page_cache(directory->get())) return;
    auto known = std::ranges::find_if(p.listed, [&](auto& d) { return d.is(itself); });
    bool goes_on = known != p.listed.end() && known->next == 0 && known->names.size() < kMostListedBytes;
    auto at_once = p.listed.empty() ? 1 : std::max(p.listed.front().at_once, 1u);
    if (known != p.listed.end() && !goes_on) p.listed.erase(known);
    if (!goes_on) p.listed.insert(p.listed.begin(), {.device = itself.st_dev, .inode = itself.st_ino, .names = {}, .at_once = at_once});
    if (p.listed.size() > kDeepestWalk) p.listed.pop_back();
    auto& names = goes_on ? known->names : p.listed.front().names;
    names.insert(names.end(), call.outs[0].ours, call.outs[0].ours + result);
}

void MetadataServer::tell_of_entries(Thread& t, int64_t result) {
    auto& p = *t.process;
    auto& call = t.call.active()->call;
    if (call.nr != SYS_newfstatat || p.listed.empty() || result != 0 || call.guest[3] != AT_SYMLINK_NOFOLLOW || !may_tell_ahead(p)) return;
    auto text = in_slot(t, call.deputy[1], 1);                     // it ends by a NUL: see decode_call
    std::string_view asked(text ? reinterpret_cast<const char*>(text) : "");
    if (asked.empty() || asked.contains('/')) return;
    auto directory = borrow_descriptor(t, static_cast<int>(call.guest[0]));
    struct stat itself;
    if (!directory || fstat(directory->get(), &itself) < 0) return;
    auto listed = std::ranges::find_if(p.listed, [&](auto& one) { return one.is(itself); });
    if (listed == p.listed.end()) return;
    // In the order in which they were listed, from where the last answer ended: then all of that was of use. Who does something else
    // with each file before he asks for the next one has no use for any, and is soon left alone.
    auto& d = *listed;
    View names(d.names);
    auto expected = d.next;
    while (is_itself(entry_at(names, expected).name)) expected += entry_at(names, expected).bytes;
    bool in_order = entry_at(names, expected).name == asked;
    d.last = in_order ? expected : find_entry(names, asked, d.last);
    d.at_once = in_order ? std::clamp(2 * d.at_once, kFirstAtOnce, kMostAtOnce) : d.at_once / 2;
    if (!d.at_once || d.last == names.size()) return void(p.listed.erase(listed));
    d.next = d.last + entry_at(names, d.last).bytes;

    entries_.assign(OMX_ISLAND_ENTRIES_BYTES, std::byte{0});
    size_t at = sizeof(omx_entries);
    for (unsigned n = 0; n < d.at_once;) {
        auto entry = entry_at(names, d.next);
        if (!entry.bytes) break;
        if (!is_itself(entry.name)) {
            auto bytes = put_entry(directory->get(), entry.name, std::span(entries_).subspan(at));
            if (!bytes) break;
            at += bytes, n++;
        }
        d.next += entry.bytes;
    }
    if (at == sizeof(omx_entries)) return;
    omx_entries head{.bytes = static_cast<uint32_t>(at - sizeof head), .directory = static_cast<int32_t>(call.guest[0]), .since = 0};
    std::memcpy(entries_.data(), &head, sizeof head);
    t.call.add_output({.ours = entries_.data(), .capacity = static_cast<uint32_t>(at), .argument = 0, .guest = OMX_ISLAND_ENTRIES});
}

}  // namespace omx
