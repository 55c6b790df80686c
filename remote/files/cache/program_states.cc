#include "remote/files/cache/program_states.h"

#include <sys/syscall.h>

#include "protocol/metadata/container_paths.h"
#include "remote/files/cache/cached_files.h"
#include "remote/files/cache/metadata_cache.h"

namespace omx {

void ProgramStates::on_state(const cache::ProgramState& told) {
    constexpr size_t kMostWaiting = 4096;  // A refused image leaves its state behind.
    if (waiting_.size() >= kMostWaiting) waiting_.clear();
    auto& state = waiting_[told.pid] = {told, as_text(told.directory), SnapshotTime{guests_.moments().advance()}};
    state.told.directory = {};
}

void ProgramStates::take_descriptors(GuestProcess& p, const State& state, bool is_exec) {
    std::map<int, Descriptor> open;
    bool may_read_file = false;
    for (const auto& [fd, closes_safely, facts] : state.told.descriptors) {
        auto file = std::make_shared<OpenFile>();
        file->type = facts.st_mode & S_IFMT;
        file->closes_safely = closes_safely;
        if ((S_ISFIFO(facts.st_mode) && facts.st_ino) || cache::is_dev_null(facts))
            file->cached = std::make_shared<CachedFile>(CachedFile{.snapshot = state.snapshot, .facts = facts});
        may_read_file |= S_ISREG(facts.st_mode) && fd != STDOUT_FILENO && fd != STDERR_FILENO;
        open[fd] = {.file = std::move(file), .closes_on_exec = false};
    }
    p.descriptors->reconcile(std::move(open), state.told.descriptor_limit);
    // Locks outlast an exec. A cached file has no writer, so only a descriptor for reading can hold one on it.
    if (!is_exec) p.descriptors->note_locks(may_read_file || !state.told.descriptor_limit);
}

void ProgramStates::on_start(GuestProcess& p, bool is_exec, bool arrives) {
    auto entry = waiting_.extract(p.pid);
    p.may_tell = false;
    p.knows = guests_.moments().now();
    if (!entry || arrives) return p.descriptors->forget_all();
    const auto& state = entry.mapped();
    take_descriptors(p, state, is_exec);
    p.knows = state.snapshot.moment;
    p.may_tell = state.told.may_tell;
    auto location = ToldLocation::decode(state.directory);
    p.names_root = location.root;
    if (state.told.uses_names) p.names_from = state.told.moves == metadata_.moves() ? location.directory : "";
}

std::optional<int64_t> ProgramStates::answer(const GuestThread& t, const GuestCall& call) {
    const auto& p = *t.process;
    if (!p.may_tell || p.frozen) return std::nullopt;
    // posix_spawn sets the effective ids to what they mostly are already.
    if (p.ids && (call.nr == SYS_setresuid || call.nr == SYS_setresgid)) {
        auto given = [&](size_t index) { return static_cast<uint32_t>(call.args[index]); };
        bool changes_nothing =
            given(0) == UINT32_MAX && given(2) == UINT32_MAX && given(1) == (*p.ids)[call.nr == SYS_setresuid ? 1 : 3];
        return changes_nothing ? std::optional(0) : std::nullopt;
    }
    constexpr std::array<uint32_t, 4> kIdCalls{SYS_getuid, SYS_geteuid, SYS_getgid, SYS_getegid};
    const auto* which = std::ranges::find(kIdCalls, call.nr);
    if (!p.ids || which == kIdCalls.end()) return std::nullopt;
    return (*p.ids)[static_cast<size_t>(which - kIdCalls.begin())];
}

}  // namespace omx
