// Questions about names of home's files that are answered here: protocol/metadata/names.h.
#include "remote/files/cache/metadata_cache.h"

#include <sys/syscall.h>

#include <climits>

#include "protocol/base/file_systems.h"
#include "protocol/metadata/container_paths.h"
#include "remote/files/cache/cached_files.h"
#include "remote/process/records/guest_registry.h"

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
    before_names_(frame.moves != moves_);
    guests_.moments().note_names();
    if (frame.afresh) names_.clear(), board_.clear();
    for (auto& told : frame.told) {
        board_.take_back(told);
        names_.tell(told);
    }
    board_.take_back_pins(frame.retiring);
    files_.on_names(frame);
    if (std::exchange(moves_, frame.moves) == frame.moves) return;
    for (auto& [pid, p] : guests_.processes())
        if (p->names_from) p->names_from->clear();
}

// Another thread's call may have changed what it is about since the thread asked.
void MetadataCache::on_location(const cache::Location& location) {
    auto t = guests_.thread(location.tid);
    if (!t || !t->call.is_pending() || t->process->homing) return;
    auto& p = *t->process;
    auto changes_view = [&](pid_t tid) { return changes_view_of_names(guests_.thread(HomeTid(tid))->call.current().nr); };
    if (std::ranges::any_of(p.threads, changes_view)) return;
    auto [root, path] = ToldLocation::decode(as_text(location.path));
    if (location.moves != moves_) path.clear();
    if (location.fd < 0 && std::exchange(p.names_root, root) != root) p.names_from.reset();
    if (location.fd < 0 && (!p.names_from || !path.empty())) p.names_from = path;
    if (location.fd < 0) return;
    if (!p.descriptors->find(location.fd) && p.threads.size() == 1 && p.descriptors.use_count() == 1)
        p.descriptors->put(location.fd, {.since = {}});
    auto descriptor = p.descriptors->find(location.fd);
    if (!descriptor || descriptor->since > t->call.current().since) return;
    if (!descriptor->file) descriptor->file = std::make_shared<OpenFile>();
    descriptor->file->path = std::move(path), descriptor->file->moves = moves_;
}

// Empty: it is not known.
std::string_view MetadataCache::start_of(Process& p, const NameQuestion& question) const {
    if (question.directory < 0) return *p.names_from;
    auto file = p.descriptors->file(question.directory);
    return file && file->moves == moves_ && container_root_of(file->path) == p.names_root ? file->path : std::string_view();
}

// Home hears of the lookup, and the guest's island may then answer it again.
void MetadataCache::publish(Thread& t, const NameQuestion& question, const std::string& path, const NameTree::Found& found, uint16_t error) {
    const auto& p = *t.process;
    const auto inner_path = inner_path_of(path);
    const bool is_system = is_system_path(inner_path);
    const bool is_direct = !found.through_link && found.kind != NameKind::link;
    // Home hears of the open itself, which is enough if no link has led to the file.
    if (!is_system && question.opens && !error && is_direct) return;
    if (!is_system) notes_.report(p.pid, {t.tid, question.follows, error != 0, as_view(inner_path)});
    if (!p.names_root.empty() || !is_direct) return;
    const auto pinned = files_.find(found.pin);
    const bool facts_may_change = found.pin && (!pinned || pinned->traits.is_stamped_by_reads);
    board_.put(path, error, facts_may_change ? nullptr : found.facts, is_system ? OMX_ANY_READER : p.pid.value);
}

void MetadataCache::forget_lookups(const Process& p) {
    notes_.forget(p.pid);
    board_.exclude(p.pid.value);
}

MetadataCache::Lookup MetadataCache::look_up(Thread& t, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    if (!p.names_from || p.frozen) return {};
    p.memory.through(t.tid);
    auto given = [&](uint64_t to, View bytes, size_t result) {
        return p.memory.write(GuestAddr(to), bytes) == bytes.size() ? Lookup{static_cast<int64_t>(result)} : Lookup();
    };
    auto directory = inner_path_of(*p.names_from);
    if (auto bytes = directory.size() + 1; nr == SYS_getcwd && bytes > 1 && bytes <= args[1]) {
        guests_.note_use_of_names(t);
        return given(args[0], std::as_bytes(std::span(directory.data(), bytes)), bytes);
    }
    auto question = NameQuestion::of(nr, args);
    if (!question) return {};
    guests_.note_use_of_names(t);
    auto path = path_at(p.memory, question->path);
    if (path.starts_with('/')) path.insert(0, p.names_root);
    auto found = names_.find(path, start_of(p, *question), question->follows);
    if (found.kind == NameKind::unknown) return {};
    uint16_t error = found.kind != NameKind::nothing ? 0 : found.through_file ? ENOTDIR : ENOENT;
    auto pinned = files_.find(found.pin);
    if (const auto from = start_of(p, *question); !path.starts_with('/')) path = fmt::format("{}/{}", from == "/" ? "" : from, path);
    publish(t, *question, path, found, error);
    if (error) return {-int64_t{error}};
    switch (question->wants) {
        case NameQuestion::Wants::no_more: return {.pin = found.pin};
        case NameQuestion::Wants::existence: return {0};
        case NameQuestion::Wants::permission: return question->mode & ~found.permits ? Lookup() : Lookup{0};
        case NameQuestion::Wants::facts: {
            if (!found.facts || (pinned && pinned->was_read)) return {};
            if (!question->statx_mask) return given(question->to, std::as_bytes(std::span(found.facts, 1)), 0);
            bool is_given = found.extras && write_object(p.memory, question->to, found.extras->answer(*found.facts, *question->statx_mask));
            return is_given ? Lookup{0} : Lookup();
        }
        case NameQuestion::Wants::target: break;
    }
    if (found.kind != NameKind::link) return {-EINVAL};
    auto text = std::as_bytes(std::span(found.target)).first(std::min<uint64_t>(found.target.size(), question->room));
    return given(question->to, text, text.size());
}

void MetadataCache::join(GuestRegistry& registry) {
    // Home begins a new record of lookups at each checkpoint.
    const auto quiesce = [this](Process& p, const MigrationState&) {
        forget_lookups(p);
        return Status();
    };
    const auto forget = [this](Process& p, ProgramEnd) {
        forget_lookups(p);
        p.names_from.reset();
    };
    registry.add({.quiesce = quiesce, .forget = forget});
}

}  // namespace omx
