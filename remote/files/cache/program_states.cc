#include "remote/files/cache/program_states.h"

#include <sys/syscall.h>

#include "protocol/metadata/container_paths.h"
#include "protocol/metadata/process_facts.h"
#include "remote/files/cache/cached_files.h"
#include "remote/files/cache/metadata_cache.h"

namespace omx {
namespace {

bool gives(const GuestProcess::StartFacts& facts, const GuestCall& call, ProcessMemory& guest) {
    const auto& args = call.args;
    const auto& memory = facts.memory;
    if (call.nr == SYS_sysinfo) return memory.is_known && write_object(guest, args[0], memory.machine);
    if (args[1] == RLIMIT_STACK) return write_object(guest, args[3], facts.stack);
    const auto* limit = args[1] == RLIMIT_AS     ? &memory.address_space
                        : args[1] == RLIMIT_DATA ? &memory.data
                        : args[1] == RLIMIT_RSS  ? &memory.resident
                                                 : nullptr;
    return limit && memory.is_known && write_object(guest, args[3], *limit);
}

}  // namespace

void ProgramStates::on_state(const cache::ProgramState& told) {
    constexpr size_t kMostWaiting = 4096;  // A refused image leaves its state behind.
    if (waiting_.size() >= kMostWaiting) waiting_.clear();
    auto& state =
        waiting_[told.pid] = {told, cache::as_text(told.directory), SnapshotTime{guests_.moments().advance()}};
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

void ProgramStates::on_start(GuestProcess& p, const Image& image, bool is_exec, bool arrives) {
    auto entry = waiting_.extract(p.pid);
    auto& leader = *guests_.thread(HomeTid(p.pid.value));
    leader.mask_changes = {};
    p.may_tell = false;
    p.start_facts.reset();
    p.knows = guests_.moments().now();
    p.has_timers |= arrives;
    if (!entry || arrives) return p.descriptors->forget_all();
    const auto& state = entry.mapped();
    take_descriptors(p, state, is_exec);
    p.knows = state.snapshot.moment;
    p.may_tell = state.told.may_tell;
    auto location = ToldLocation::decode(state.directory);
    p.names_root = location.root;
    if (state.told.uses_names) p.names_from = state.told.moves == metadata_.moves() ? location.directory : "";
    if (state.told.has_no_pending_signal) leader.mask_changes.on_report(state.snapshot);
    if (p.may_tell)
        p.start_facts = {state.snapshot, {image.limits.stack_soft, image.limits.stack_hard}, state.told.memory};
}

bool ProgramStates::on_reply(GuestProcess& p, const GuestCall& call, View attachment) {
    if (attachment.empty() || !cache::is_memory_query(call.nr, call.args)) return true;
    Reader in(attachment);
    cache::MemorySnapshot told;
    codec::get(in, told);
    if (!in.finished()) return false;
    p.start_facts = {SnapshotTime{p.knows}, told.stack, told.memory};
    return true;
}

std::optional<int64_t> ProgramStates::answer(GuestThread& t, const GuestCall& call) {
    auto& p = *t.process;
    if (!p.may_tell || p.frozen) return std::nullopt;
    if (cache::is_memory_query(call.nr, call.args)) {
        p.memory.through(t.tid);
        bool is_given =
            p.start_facts && guests_.may_use(p, p.start_facts->snapshot) && gives(*p.start_facts, call, p.memory);
        return is_given ? std::optional(0) : std::nullopt;
    }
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
