// Questions about names of home's files that are answered here: protocol/metadata/names.h.
#include "remote/fs/metadata_cache.h"

#include <sys/syscall.h>

#include <climits>

#include "remote/base/debug.h"
#include "remote/delegation/delegations.h"
#include "remote/process/guest_registry.h"
#include "remote/process/island_state.h"
#include "remote/session/one_way_calls.h"

namespace omx {

namespace {
// Empty: there is none that a name could have.
std::string path_at(GuestMemory& memory, uint64_t at) {
    constexpr size_t kPiece = 256;                   // most are shorter, and a page may be the last one
    std::string path;
    while (path.size() < PATH_MAX) {
        std::array<char, kPiece> text;
        auto n = memory.read(GuestAddr(at + path.size()), std::as_writable_bytes(std::span(text)));
        auto end = std::find(text.begin(), text.begin() + n, '\0');
        path.append(text.begin(), end);
        if (end != text.begin() + n) return path;
        if (n < kPiece) break;
    }
    return {};
}
}  // namespace

void MetadataCache::on_names(const NamesFrame& frame) {
    if (frame.afresh) names_.clear(), board_.clear(), known_files_.clear(), known_bytes_ = 0;
    for (auto& told : frame.told) {
        forget_known_files(told);
        board_.take_back(told);
        names_.tell(told);
    }
    if (frame.moved) delegations_.forget_paths();
    if (frame.moved)
        for (auto& [pid, p] : guests_.processes()) names_change_for(*p);
    if (auto p = guests_.process(frame.pid)) p->names_from = frame.directory;
}

// What the call ends with, if that follows from names alone.
std::optional<int64_t> MetadataCache::known_by_name(Thread& t, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    found_file_.clear();
    if (!p.names_from || p.frozen) return std::nullopt;
    auto question = NameQuestion::of(nr, args);
    if (!question) return std::nullopt;
    p.memory.through(t.tid);
    auto path = path_at(p.memory, question->path);
    auto found = names_.find(path, question->directory < 0 ? *p.names_from : delegations_.path_of(p, question->directory), question->follows);
    if (found.kind == NameKind::unknown) return std::nullopt;
    uint16_t error = found.kind != NameKind::nothing ? 0 : found.through_file ? ENOTDIR : ENOENT;
    if (!found.through_link && found.kind != NameKind::link) board_.put(path, error, found.facts);
    if (error) return -int64_t{error};
    auto given = [&](View bytes, int64_t result) {
        return p.memory.write(GuestAddr(question->to), bytes) == bytes.size() ? std::optional(result) : std::nullopt;
    };
    switch (question->wants) {
        case NameQuestion::Wants::no_more: return found_file_ = std::move(found.path), std::nullopt;
        case NameQuestion::Wants::existence: return 0;
        case NameQuestion::Wants::facts: return found.facts ? given(std::as_bytes(std::span(found.facts, 1)), 0) : std::nullopt;
        case NameQuestion::Wants::target: break;
    }
    if (found.kind != NameKind::link) return -EINVAL;
    auto text = std::as_bytes(std::span(found.target)).first(std::min<uint64_t>(found.target.size(), question->room));
    return given(text, static_cast<int64_t>(text.size()));
}

// False: home has to be asked.
bool MetadataCache::looked_up_here(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args) {
    auto result = known_by_name(t, nr, args);
    if (!result) return false;
    OMX_DEBUG("{}: {} = {}, by names that are known", t.tid.value, call_name(nr), *result);
    one_way_.count_lookups(nr);
    let_look(t);
    if (t.site_to_rewrite) interrupt(t);      // at the stop its site is rewritten
    t.process->listener->answer(notification, *result);
    return true;
}

// Who asks again and again finds it by itself from now on: that we are asked takes ten times as long as to look.
void MetadataCache::let_look(Thread& t) {
    auto& p = *t.process;
    if (!board_.is_shown() || !p.island.is_mapped || !p.alone || p.threads.size() != 1 || p.homing) return;
    hooks_.heat_site(t);
    if (p.island.looks_up || (!t.site_to_rewrite && !is_on_island(t.call_site))) return;
    p.island.looks_up = true;
    if (!hooks_.tell_island(p)) p.island.looks_up = false;
}

// It may be elsewhere, or somebody else, from now on; or what lies around it is.
void MetadataCache::names_change_for(Process& p) {
    p.names_from.reset();
    if (std::exchange(p.island.looks_up, false)) hooks_.tell_island(p);
}

// What it has found by itself, for the statistics.
void MetadataCache::count_looks(Process& p) {
    constexpr std::array<uint32_t, OMX_LOOKS> asked_by{SYS_readlink, SYS_access, SYS_newfstatat, SYS_openat};
    constexpr uint64_t at = OMX_ISLAND_DATA + offsetof(omx_island_data, looked_up);
    std::array<uint32_t, OMX_LOOKS> looked{};
    if (p.island.sites.empty()) return;
    p.memory.through(HomeTid(p.pid.value));
    if (!read_object(p.memory, at, looked) || looked == decltype(looked){}) return;
    for (size_t i = 0; i < looked.size(); i++)
        if (looked[i]) one_way_.count_lookups(asked_by[i], looked[i]);
    write_object(p.memory, at, decltype(looked){});         // a child has a copy of it
}

void MetadataCache::join(GuestRegistry& registry) {
    registry.add(this, {.forget = [](Process& p, ProgramEnd) { p.names_from.reset(); }});
}

}  // namespace omx
