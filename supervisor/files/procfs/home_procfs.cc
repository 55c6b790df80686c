// A guest reads (or writes) a file of /proc about a process of its job that is away: maps, status, mem and their like.
// Its descriptor is the real one of home's, on the deputy's file; what it reads is made of home's text and the node's
// (loader/dump/proc_view.h). The node is asked each time that a file is read from its beginning; who reads on, reads on in
// that text.
#include "supervisor/files/procfs/home_procfs.h"
#include "loader/os/local_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>
#include <memory>

#include "loader/dump/held_files.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/process_locks.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/syscalls/heap_arena.h"
#include "protocol/syscalls/judges.h"
#include "protocol/syscalls/trace.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/process/open_files/container_procfs.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/links/node/node_session.h"

namespace omx {

namespace {

// (Nobody writes memory from a vector by a file.)
bool is_write(uint32_t nr) { return nr == SYS_write || nr == SYS_pwrite64; }

size_t room_for(const HomeCall& call) {
    size_t bytes = 0;
    for (auto& piece : call.outs) bytes += piece.capacity;
    return bytes;
}

// Over the call's buffers, the first ones first.
void put(const HomeCall& call, View from) {
    for (auto& piece : call.outs) {
        auto n = std::min<size_t>(piece.capacity, from.size());
        if (n) std::memcpy(const_cast<std::byte*>(piece.ours), from.data(), n);
        from = from.subspan(n);
    }
}

std::string read_all(auto&& read_at) {
    std::string text;
    constexpr size_t kPiece = 65536, kMost = 64 << 20;
    while (text.size() < kMost) {
        size_t used = text.size();
        text.resize(used + kPiece);
        auto n = read_at(text.data() + used, kPiece, static_cast<off_t>(used));
        text.resize(used + static_cast<size_t>(std::max<ssize_t>(n, 0)));
        if (n <= 0) break;
    }
    return text;
}

std::string read_whole(int file) {
    return read_all([&](char* to, size_t bytes, off_t at) { return pread(file, to, bytes, at); });
}

// In which a reader who is at that offset finds what the kernel would have gone on with. That is not the whole text from
// there on: the kernel remembers the mapping that comes next, and those before it may have come or gone since they were read.
std::string text_to_go_on_in(int file, size_t offset) {
    auto rest = read_all([&](char* to, size_t bytes, off_t) { return read(file, to, bytes); });
    auto text = read_whole(file);
    text.resize(text.size() - std::min(text.size(), rest.size()));
    if (text.size() > offset) text.erase(0, text.size() - offset);
    text.insert(0, offset - text.size(), '\n');
    lseek(file, static_cast<off_t>(offset), SEEK_SET);
    return text + rest;
}

// The kernel goes on in these where the last read has ended. It cannot do so in a text that we have begun, nor we in its text.
bool is_read_in_sequence(ProcFile file) { return file <= ProcFile::statm; }

// The reader's open file and its offset, which is 0 if it has closed or rewound the descriptor.
std::pair<UniqueFd, size_t> place_in(const ProcText& read, HomeTid through) {
    auto file = get_descriptor(through, read.number);
    struct stat st{};
    bool is_it = !read.text.empty() && cached_stat(file.get(), st) && st.st_ino == read.inode;
    auto offset = is_it ? std::max<off_t>(lseek(file.get(), 0, SEEK_CUR), 0) : 0;
    return {std::move(file), offset};
}

// A child inherits the file that a thread of its parent is reading, and that thread goes on while the child moves.
bool is_shared_with_subject(const DeputyProcess& p, int number, HomeTid subject) {
    return !p.threads.contains(subject) && is_same_open_file(p.pid, number, subject, number);
}

}  // namespace

std::string text_unless_locked(int file, HomeTid subject) {
    auto copy = std::make_shared<UniqueFd>(fcntl(file, F_DUPFD_CLOEXEC, 0));
    return *copy ? ask_unless_locked(subject, [copy] { return read_whole(copy->get()); }).value_or("") : read_whole(file);
}

// Of a process that leaves home in the middle of such a text: it will go on in that one.
void HomeProcfs::keep_texts(Process& p) {
    auto& lead = *table_.thread(HomeTid(p.pid.value));
    for (const auto& [name, number] : descriptors_by_name(lead.tid)) {
        auto path = parse_proc_path(name);
        if (!path || !is_text(path->file)) continue;
        auto file = borrow_descriptor(lead, number);
        struct stat st{};
        if (!file || fstat(file->get(), &st) < 0 || !(path = subject_of(file->get(), lead.tid, p.ids))) continue;
        auto offset = lseek(file->get(), 0, SEEK_CUR);
        if (offset <= 0 || is_shared_with_subject(p, number, path->task)) continue;
        if (p.watch.is_on() && proc_texts_.find(p.pid, number, st.st_ino)) continue;
        proc_texts_.keep(p.pid, number, st.st_ino, text_to_go_on_in(file->get(), static_cast<size_t>(offset)));
    }
    p.watch.calls_for_texts = 0;
}

// Of one that has come home in the middle of it. Home's kernel has another text, so its calls are watched, and it goes on in this one.
void HomeProcfs::go_on_in_texts(Process& p) {
    p.watch.calls_for_texts = kCallsBehindText;
    proc_texts_.forget_reads(p.pid);
    follow_reader(*table_.thread(p.homecoming->lead));
}

void HomeProcfs::follow_reader(Thread& t) {
    auto& calls = t.process->watch.calls_for_texts;
    if (!calls) return;
    uint16_t left = 0;
    for (auto& read : proc_texts_.all())
        if (auto offset = read.reader == t.process->pid && left < kCallsBehindText ? place_in(read, t.tid).second : 0)
            left = std::max<uint16_t>(left, offset < read.text.size() ? kCallsBehindText : read.is_finished ? 0 : calls - 1);
    if (left) calls = left;
    else leave_texts_to_kernel(t);
}

std::vector<std::string> HomeProcfs::leave_texts_to_kernel(Thread& t) {
    std::vector<std::string> changed;
    if (!t.process->watch.is_on()) return changed;
    t.process->watch.calls_for_texts = 0;
    for (auto& read : proc_texts_.take(t.process->pid)) {
        auto [file, offset] = place_in(read, t.tid);
        if (!offset) continue;
        auto path = link_of_descriptor(file.get());
        auto subject = subject_of(file.get(), t.tid, t.process->ids);
        auto now = text_unless_locked(file.get(), subject ? subject->task : t.tid);
        auto place = continuation(read.text, offset, now);
        if (offset < read.text.size() && read.text.substr(offset) != now.substr(std::min(place, now.size()))) changed.push_back(path);
        if (now.empty()) continue;
        // The kernel remembers the mapping that comes next, and looks for it anew only when the offset changes.
        lseek(file.get(), 0, SEEK_SET);
        lseek(file.get(), static_cast<off_t>(place), SEEK_SET);
    }
    return changed;
}

// Any process of the job may move while its file is being read, so a text is kept even where the kernel's is right.
bool HomeProcfs::makes_content_of(const ProcPath& path) {
    auto of = table_.thread(path.task);
    if (!of) return is_read_in_sequence(path.file) && hooks_.is_elsewhere(path.task);
    return !of->process->state.is_guest_gone() && (of->process->state.is_remote() || is_read_in_sequence(path.file));
}

// False: nothing has happened, it is a call like any other.
bool HomeProcfs::run_on_proc(Thread& t, const CallHead& head, const CallOrigin& from, View body, int file) {
    bool write = is_write(head.nr);
    auto transfer = FileTransfer::of(head.nr, head.args);
    if (!transfer || transfer->flags) return false;                // No file of /proc takes any.
    bool is_dead = t.process->state.is_guest_gone();
    auto path = is_dead || session_.is_up() ? subject_of(file, t.tid, t.process->ids) : std::nullopt;
    if (!path || (write && is_text(path->file)) || (!write && path->file == ProcFile::clear_refs)) return false;
    if (int mode = fcntl(file, F_GETFL); mode & O_PATH || (mode & O_ACCMODE) == (write ? O_RDONLY : O_WRONLY)) return false;
    uint64_t offset = transfer->offset.value_or(static_cast<uint64_t>(lseek(file, 0, SEEK_CUR)));
    struct stat st{};
    fstat(file, &st);
    auto number = static_cast<int>(head.args[0]);
    bool goes_on = proc_texts_.find_for_read(t.process->pid, number, st.st_ino, offset);
    if (!is_dead && !(goes_on && is_read_in_sequence(path->file)) && !makes_content_of(*path)) return false;
    // Natively the reader would wait for that process's lock, and so does its deputy.
    if (has_seen_file_servers() && path->file != ProcFile::status && read_unless_locked(path->task, "stat").empty()) return false;
    ActiveCall active{.from = from, .since = std::chrono::steady_clock::now()};
    auto& proc = active.proc.emplace();
    proc.path = *path, proc.write = write, proc.offset = transfer->offset;
    proc.arena = std::make_unique<HeapArena>();
    auto call = decode_call(body, *proc.arena);
    if (!call) return session_.link_lost(call.error()), true;
    proc.file.reset(fcntl(file, F_DUPFD_CLOEXEC, 0));
    if (!proc.file || (proc.offset && static_cast<int64_t>(*proc.offset) < 0 && is_text(path->file))) return false;
    active.call = std::move(*call);
    if (setup_.trace_file) active.text = format_call(head, body);
    auto* of = table_.thread(path->task);
    ProcAsk ask{.pid = of ? of->process->pid : HomePid(), .task = path->task, .file = static_cast<uint8_t>(path->file),
                .of_thread = path->of_thread, .write = write};
    proc.id = session_.new_query_id() | static_cast<uint32_t>(t.tid.value);
    t.call.begin(std::move(active));
    if (is_dead) return restart_proc_call(t), true;
    if (of && !of->process->state.is_remote()) return read_proc(t, std::nullopt), true;
    if (goes_on) return read_proc(t, std::nullopt), true;
    if (!of) {
        auto on_text = [this, id = t.call.active()->proc->id](const std::optional<std::string>& text) {
            on_proc_told(id, {.error = text ? 0 : ESRCH, .data = text ? std::as_bytes(std::span(*text)) : View()});
        };
        if (!hooks_.ask_elsewhere(*path, on_text)) read_proc(t, std::nullopt);
        return true;
    }
    auto& made = t.call.active()->call;
    if (!is_text(path->file)) ask.offset = offset, ask.bytes = static_cast<uint32_t>(room_for(made));
    // As much of it as the guest could read.
    if (write) ask.data = View(reinterpret_cast<const std::byte*>(made.deputy[1]), made.in_bytes);
    if (write && made.in_bytes == 0 && made.guest[2] > 0) return finish_proc_call(t, -EFAULT), true;
    link_.send(FrameType::proc_ask, t.call.active()->proc->id, ask);
    return true;
}

void HomeProcfs::on_proc_told(uint64_t id, const ProcTold& told) {
    auto text = std::string_view(reinterpret_cast<const char*>(told.data.data()), told.data.size());
    HomeTid reader(static_cast<pid_t>(id & 0x7fffffff));
    if (id && !reader.value) return file_server_.on_what_is_mapped(id, text);
    auto t = table_.thread(reader);
    if (!t || !t->call.active() || !t->call.active()->proc || t->call.active()->proc->id != id) return;        // it has ended meanwhile
    if (t->process->state.is_ending()) return;
    auto& proc = *t->call.active()->proc;
    bool is_dead = t->process->state.is_guest_gone() || (told.error == EOWNERDEAD && t->process->threads.contains(proc.path.task));
    if (is_dead && told.error) return restart_proc_call(*t);
    if (is_text(proc.path.file)) return read_proc(*t, told.error ? std::nullopt : std::optional(text));
    if (told.error) return finish_proc_call(*t, -told.error);
    auto bytes = told.data.first(std::min(told.data.size(), room_for(t->call.active()->call)));
    put(t->call.active()->call, bytes);
    finish_proc_call(*t, static_cast<int64_t>(proc.write ? told.written : bytes.size()));
}

std::string HomeProcfs::proc_text(const Thread& reader, const ProcCall& proc, std::optional<std::string_view> node) {
    auto home = text_unless_locked(proc.file.get(), proc.path.task);
    auto of = table_.thread(proc.path.task);
    return of ? proc_text(*of, proc.path, home, node, &reader == of) : node ? with_ids_of(home, proc.path.file, std::string(*node)) : home;
}

std::string HomeProcfs::proc_text(const Thread& of, const ProcPath& path, std::string_view home, std::optional<std::string_view> node,
                           bool self) {
    auto& p = *of.process;
    // At home libomxsup finds its supervisor as its tracer.
    HomeView view{.text = home, .path_of = {}, .supervisor = p.state.is_remote() ? getpid() : 0, .self = self,
                  .in_call = of.call.is_posted() || of.call.has_guest_call(), .stopped = p.stopped,
                  .call = {}};
    view.path_of = [&](uint64_t device, uint64_t inode) { return kept_.path_of(p.pid, device, inode); };
    if (of.call.has_guest_call()) {
        auto& call = of.call.active()->call;
        view.call = fmt::format("{}", call.nr);
        for (auto arg : call.guest) view.call += fmt::format(" {:#x}", arg);
    }
    auto text = as_at_home(path.file, node, view);
    // A node's text has the process's time on all nodes, but only the present stay of a thread.
    if (path.of_thread) {
        auto earlier = p.remote_cpu.of_thread(of.tid);
        return with_remote_usage(path.file, std::move(text), {earlier.user_us, earlier.system_us, 0}, {});
    }
    auto used = node ? CpuTimeUsed() : p.state.is_remote() ? p.used : p.remote_cpu.total().value_or(CpuTimeUsed());
    return with_remote_usage(path.file, std::move(text), {used.user_us, used.system_us, p.usage.peak_kib()},
                             p.usage.children(is_reaped));
}

// Afresh at the beginning of the file, else on in the text that was made then.
void HomeProcfs::read_proc(Thread& t, std::optional<std::string_view> node) {
    auto& proc = *t.call.active()->proc;
    struct stat st{};
    fstat(proc.file.get(), &st);
    auto position = proc.offset ? static_cast<int64_t>(*proc.offset) : lseek(proc.file.get(), 0, SEEK_CUR);
    auto offset = static_cast<uint64_t>(std::max<int64_t>(position, 0));
    auto number = static_cast<int>(t.call.active()->call.guest[0]);
    auto kept = offset > 0 ? proc_texts_.find(t.process->pid, number, st.st_ino) : nullptr;
    auto& text = kept ? *kept : proc_texts_.keep(t.process->pid, number, st.st_ino, proc_text(t, proc, node));
    auto rest = std::as_bytes(std::span(text)).subspan(std::min<size_t>(offset, text.size()));
    auto room = room_for(t.call.active()->call);
    if (room == 0 && !rest.empty() && t.call.active()->call.guest[2] > 0) return finish_proc_call(t, -EFAULT);
    if (room > 0) proc_texts_.note_read(offset);
    rest = rest.first(std::min(rest.size(), room));
    put(t.call.active()->call, rest);
    finish_proc_call(t, static_cast<int64_t>(rest.size()));
}

// The reader's guest has died. A checkpoint may keep this reply, which therefore must not describe what is left of it.
void HomeProcfs::restart_proc_call(Thread& t) {
    hooks_.reply(t, {-EINTR, abi::kErestartNoIntr}, {}, "supervisor");
    t.process->state.ask(Next::start_queued_call, t.tid);
}

void HomeProcfs::finish_proc_call(Thread& t, int64_t result) {
    auto& proc = *t.call.active()->proc;
    if (result > 0 && !proc.offset) lseek(proc.file.get(), result, SEEK_CUR);
    stats_.run_by_supervisor++;
    hooks_.reply(t, {result, 0}, {}, "supervisor");
    t.process->state.ask(Next::start_queued_call, t.tid);
}

void HomeProcfs::join(MigrationRegistry& registry) {
    registry.add({
        .quiesce = [this](Process& p, const MigrationState& state) {
            if (state.kind() == MigrationKind::outgoing) keep_texts(p);
            return Status();
        },
        .resume = [this](Process& p, Resumption how) {
            if (how == Resumption::came_home || how == Resumption::stayed_home) go_on_in_texts(p);
        },
        .save = [this](Process& p, Parcel& parcel) {
            std::vector<ProcText> its;
            std::ranges::copy_if(proc_texts_.all(), std::back_inserter(its), [&](auto& text) { return text.reader == p.pid; });
            parcel.put(its);
        },
        .load = [this](Process&, Parcel& parcel) {
            for (auto& text : parcel.take<std::vector<ProcText>>()) proc_texts_.keep(std::move(text));
        },
        .forget = [this](Process& p, ProgramEnd) { proc_texts_.forget(p.pid), p.watch.calls_for_texts = 0; }});
}

}  // namespace omx
