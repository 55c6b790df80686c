#include "supervisor/files/cache/metadata_server.h"

#include <fcntl.h>
#include <limits.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "loader/dump/original_files.h"
#include "loader/os/local_files.h"
#include "loader/procfs/descriptor_info.h"
#include "protocol/base/clocks.h"
#include "protocol/metadata/container_paths.h"
#include "protocol/syscalls/judges.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/files/cache/shared_offsets.h"
#include "supervisor/files/cache/snapshots.h"
#include "supervisor/files/containers/container_opens.h"
#include "supervisor/files/containers/plain_access.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/process/open_files/container_procfs.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

namespace {
constexpr size_t kMostReadsOfImages = 1024;

// Of the directory that a link in /proc leads to. Empty: that path leads elsewhere, or it is no directory.
std::string path_behind(const std::string& link) {
    std::error_code gone;
    std::string path = std::filesystem::read_symlink(link, gone);
    struct statx opened, named;
    MountView mounts;
    bool is_there = path.starts_with('/') && cached_statx(AT_FDCWD, link.c_str(), opened) && S_ISDIR(opened.stx_mode) &&
                    cached_statx(find_local_file(path, mounts).get(), "", named);
    return is_there && opened.stx_ino == named.stx_ino && opened.stx_mnt_id == named.stx_mnt_id ? path : std::string();
}

// A security module may give a new program other rights than we have.
bool has_our_label(HomePid pid) {
    auto label_of = [](const std::string& process) {
        std::string label;
        std::getline(std::ifstream("/proc/" + process + "/attr/current"), label);
        return label;
    };
    static const auto ours = label_of("self");
    return ours.empty() || label_of(std::to_string(pid.value)) == ours;
}

}  // namespace

// What is answered on the node is not seen here.
// Under any Landlock ruleset a deputy cannot open a pin, because that goes through our /proc/PID/fd.
bool MetadataServer::may_be_cached(const Process& p) const {
    return !setup_.trace_file && !p.shares_descriptors && !p.steering.confinement;
}

// Files tell another identity of other owners than us, unless its view translates them.
bool MetadataServer::may_tell_ahead(const Process& p) const {
    return may_be_cached(p) && (!p.identity_changed || (views_.may_open_files(p.pid) && has_numbers_for_passing(p.pid)));
}

// Null unless it is in a container whose files may be cached.
ContainerViews::SharedView MetadataServer::examine_view(Process& p, HomeTid tid) {
    if (setup_.node_features.has(Feature::no_container_cache)) return nullptr;
    if (!p.identity_changed || !direct_ || !may_be_cached(p) || !setup_.node_features.has(Feature::containers)) return nullptr;
    if (!views_.of(p.pid)) p.names_from.reset();
    return views_.examine(p.pid, tid);
}

void MetadataServer::send(const cache::FromHome& message) {
    link_.send(FrameType::cache, 0, to_bytes(message), std::holds_alternative<cache::FileContent>(message) ? Link::Priority::bulk : Link::Priority::urgent);
}

// ---- ahead of replies and images ----

// Empty unless every part is watched, and the directory lies there still by then.
std::string MetadataServer::watched_path_behind(const std::string& link, const ContainerView* view) {
    auto find = [&] { return view ? view->path_behind(link) : path_behind(link); };
    auto path = find();
    return !path.empty() && known_names_.is_watched(path) && find() == path ? path : "";
}

// Tells the node the path of that descriptor, or of the working directory if it is negative. Empty: there is none to tell.
std::string MetadataServer::locate(Thread& t, int directory) {
    auto& p = *t.process;
    if (directory < 0 && p.names_from && !p.names_from->empty()) return *p.names_from;
    auto link = directory < 0 ? fmt::format("/proc/{}/cwd", t.tid.value) : fmt::format("/proc/{}/fd/{}", t.tid.value, directory);
    auto view = views_.of(p.pid);
    auto path = view || !p.identity_changed ? watched_path_behind(link, view.get()) : "";
    if (path.empty()) return "";
    if (directory < 0) p.names_from = path;
    send(cache::Location{t.tid, directory, known_names_.moves(), as_view(path)});
    return path;
}

PinId MetadataServer::tell_of_names(Thread& t, int64_t result, const cache::Opened* opened) {
    auto& p = *t.process;
    auto& call = t.call.active()->call;
    auto question = NameQuestion::of(call.nr, call.deputy);
    if (!question && call.nr != SYS_getcwd) return 0;
    auto view = views_.of(p.pid);
    ToldLocation location{view ? view->prefix() : ""};
    std::optional<PlainAccess> access;
    if (view) access.emplace();
    if (call.nr == SYS_getcwd && known_names_.in_use()) locate(t, -1);
    auto text = question ? in_slot(t, question->path, 1) : nullptr;                     // it ends by a NUL: see decode_call
    if (!text) return 0;
    std::string path(reinterpret_cast<const char*>(text));
    if (path.starts_with('/')) path.insert(0, location.root);
    auto from = path.starts_with('/') || !known_names_.in_use() ? "" : locate(t, question->directory);
    auto found = known_names_.walk(path, from, question->follows);
    if (!known_names_.in_use()) return 0;
    if (!p.names_from) p.names_from.emplace(), send(cache::Location{.tid = t.tid, .path = as_view(location.encode())});
    if (view) probe_if_due(t);
    if (view && !found.path.empty() && view->image_at(found.path)) return found.pin;
    using enum NameQuestion::Wants;
    WatchedFiles::Wish wish{.pins = opened != nullptr, .permissions = question->wants == permission,
                            .allows_users_files = setup_.node_features.has(Feature::user_files)};
    bool wants_more = result >= 0 && !found.path.empty() && (opened || question->wants == facts || wish.permissions);
    if (!wants_more) return 0;
    if (!is_observed_ && found.kind == NameKind::directory) known_names_.tell_directory(found.path, wish);
    else if (!is_observed_) known_names_.note_request(found.path, wish, hooks_.is_private_file);
    if (!opened) return 0;
    found = known_names_.walk(found.path, "", false);
    bool is_same = found.pin && found.facts->st_dev == opened->facts.st_dev && found.facts->st_ino == opened->facts.st_ino;
    return is_same ? found.pin : 0;
}

Bytes MetadataServer::before_reply(Thread& t, int64_t result, bool is_protected) {
    auto& p = *t.process;
    auto& call = t.call.active()->call;
    if (changes_view_of_names(call.nr)) p.names_from.reset();
    if ((call.nr == SYS_inotify_add_watch || call.nr == SYS_fanotify_mark) && !std::exchange(is_observed_, true)) forget_names();
    // Older kernels raise no event for chattr.
    if (call.nr == SYS_ioctl && result == 0 && effect_of_ioctl(call.guest) == Effect::sets_file_attributes) forget_names();
    // A process that is still setting up its container would be examined too early.
    auto view = NameQuestion::of(call.nr, call.guest) ? examine_view(p, t.tid) : views_.of(p.pid);
    if (!may_tell_ahead(p)) return view ? (tell_of_names(t, result, nullptr), Bytes()) : Bytes();
    bool opens = (call.nr == SYS_openat || call.nr == SYS_open) && result >= 0;
    auto flags = call.guest[call.nr == SYS_openat ? 2 : 1];
    auto copy = opens && !(flags & O_PATH) ? get_descriptor(p.pidfd.get(), t.tid, static_cast<int>(result)) : UniqueFd();
    if (view && opens && !copy && opens_only_to_read(flags)) return describe_image_file(t, static_cast<int>(result));
    struct stat facts{};
    bool is_proc_file = copy && cached_stat(copy.get(), facts) && S_ISREG(facts.st_mode) && is_in_proc(copy.get(), facts);
    auto opened = copy && !is_proc_file ? describe_opened(copy.get()) : std::nullopt;
    bool reads = opened && opened->is_plain && opens_only_to_read(flags);
    if (reads) note_access(*opened, copy.get());
    auto pin = direct_ && (reads || !opens) ? tell_of_names(t, result, reads ? &*opened : nullptr) : 0;
    if (reads && !pin && setup_.node_features.has(Feature::no_file_snapshots)) return {};
    // A snapshot must not be older than any name that the node gets with it, nor a content older than its file's watch.
    Bytes content;
    if (reads && fstat(copy.get(), &opened->facts) == 0 && (!pin || S_ISREG(opened->facts.st_mode))) add_content(*opened, copy.get(), content);
    if (!opened) return {};
    opened->pin = pin;
    if (reads && !pin) add_traits(*opened, copy.get());
    opened->closes_safely &= reads || !is_protected;
    bool has_extras = opened->is_plain && !pin;
    auto extras = has_extras ? StatxExtras::of(copy.get(), opened->facts) : std::nullopt;
    if (view) view->translate_owner(opened->facts);
    Bytes attachment;
    codec::append(attachment, *opened);
    if (extras) codec::append(attachment, *extras);
    return attachment;
}

bool MetadataServer::delays_reply(Thread& t, std::function<void()> go_on) {
    auto view = views_.of(t.process->pid);
    auto misses = known_names_.misses_in_images();
    if (!view || !view->has_image() || !may_be_cached(*t.process)) return false;
    tell_of_names(t, -EAGAIN, nullptr);
    return known_names_.misses_in_images() != misses && view->scans().await(std::move(go_on));
}

// The attachment for an open of a served file. It is empty unless the node has been told of that very file.
Bytes MetadataServer::describe_image_file(Thread& t, int number) {
    cache::Opened opened{.is_plain = true, .closes_safely = true, .pin = tell_of_names(t, number, nullptr)};
    auto view = views_.with_pin(opened.pin);
    if (!view || !cached_stat(fmt::format("/proc/{}/fd/{}", t.tid.value, number), opened.facts) ||
        opened.facts.st_ino != view->pinned(opened.pin)->inode)
        return {};
    const DescriptorInfo info(t.tid, number);
    Bytes attachment;
    if (info.text().empty()) return {};
    opened.flags = info.flags() & ~O_CLOEXEC;
    codec::append(attachment, opened);
    return attachment;
}

// Each thread has Landlock rules of its own, and other threads would meet the probe's descriptors.
void MetadataServer::probe_if_due(Thread& t) {
    auto flag = t.process->threads.size() == 1 ? views_.begin_probe(t.process->pid) : nullptr;
    if (auto probe = flag ? probe_landlock(t, flag) : std::nullopt) t.told.waiting.push_back(std::move(*probe));
}

void MetadataServer::before_image(Process& p, bool is_protected) {
    p.identity_changed |= !has_our_label(p.pid);
    auto view = examine_view(p, HomeTid(p.pid.value));
    std::optional<PlainAccess> access;
    cache::ProgramState state{.pid = p.pid, .may_tell = may_tell_ahead(p)};
    if (!state.may_tell) return send(state);
    state.uses_names = direct_ && known_names_.in_use();
    auto link = fmt::format("/proc/{}/cwd", p.pid.value);
    if (view) access.emplace();
    auto directory = ToldLocation{view ? view->prefix() : "", state.uses_names ? watched_path_behind(link, view.get()) : ""}.encode();
    access.reset();
    state.moves = known_names_.moves();
    state.directory = as_view(directory);
    add_descriptors(state, [this](uint64_t mount) { return known_names_.is_local(mount); });
    for (auto& descriptor : state.descriptors) {
        descriptor.closes_safely &= !is_protected;
        if (view) view->translate_owner(descriptor.facts);
    }
    if (is_protected) withhold_shared_offsets(state, table_);
    send(state);
}

// ---- what the node says ----

// The sixth argument is the number that the guest has got.
bool MetadataServer::open_pinned(Thread& t, const CallHead& head) {
    constexpr uint64_t kKept = O_CLOEXEC | O_NONBLOCK | O_NOFOLLOW | O_DIRECTORY;
    auto number = static_cast<int>(head.args[5]);
    if (auto view = head.args[0] & kImagePin ? views_.with_pin(head.args[0]) : nullptr)
        return t.told.waiting.push_back(open_by_path(t, *view->pinned(head.args[0]), static_cast<int>(head.args[2] & kKept), number)), true;
    auto pin = pins_.find(head.args[0]);
    if (!pin) return false;
    hooks_.on_cached_open(*t.process, pin->get());
    // O_NOFOLLOW would refuse the link in /proc, unless something follows that.
    auto flags = head.args[2] & (head.args[2] & O_DIRECTORY ? kKept : kKept & ~uint64_t{O_NOFOLLOW});
    if (views_.has_had_view(t.process->pid)) return t.told.waiting.push_back(open_by_passing(t, pin, static_cast<int>(flags), number)), true;
    ToldCall::Memory where{};
    snprintf(where.data(), where.size(), "/proc/%d/fd/%d%s", getpid(), pin->get(), flags & O_NOFOLLOW ? "/." : "");
    auto here = static_cast<uint64_t>(AT_FDCWD);
    t.told.waiting.push_back({op(SYS_openat, {here, 0, flags, 0}), where});
    // Its owner may have taken the right to read it away just now. The guest has the content, and the number must be in use.
    snprintf(where.data(), where.size(), "/proc/%d/fd/%d", getpid(), pin->get());
    t.told.waiting.push_back({.op = op(SYS_openat, {here, 0, (flags & O_CLOEXEC) | O_PATH, 0}, OMX_OP_IF_FAILED), .memory = where,
                              .opens = number, .pin = std::move(pin)});
    return true;
}

void MetadataServer::on_frame(View body, bool keeps_pins) {
    keeps_pins_ = keeps_pins;
    auto is_sound = [this](const auto& message) {
        if (link_.kept_bytes() > setup_.limits.queue_bytes) session_.too_much("queue-bytes", setup_.limits.queue_bytes, "bytes that are not taken");
        return session_.is_up() && apply(message);
    };
    if (!codec::for_each<cache::FromNode>(body, is_sound) && session_.is_up()) session_.link_lost({"the node sent a cache frame that makes no sense"});
}

// Only a regular file, so that reading it can't wait for anybody.
PinnedFiles::Pin MetadataServer::file_behind(const cache::FileReference& reference) {
    auto file = pins_.find(reference.pin);
    auto t = reference.pin ? nullptr : table_.thread(reference.tid);
    if (t && t->process->state.is_remote())
        file = std::make_shared<UniqueFd>(get_descriptor(t->process->pidfd.get(), t->tid, reference.fd));
    struct stat facts{};
    return file && cached_stat(file->get(), facts) && S_ISREG(facts.st_mode) && (reference.pin || is_ordinary_file(file->get())) ? file : nullptr;
}

bool MetadataServer::apply(const cache::FetchContent& fetch) {
    if (fetch.bytes > cache::kMaxContentBytes) return false;
    if (auto view = fetch.source.pin & kImagePin && reads_of_images_ < kMostReadsOfImages ? views_.with_pin(fetch.source.pin) : nullptr) {
        reads_of_images_++;
        read_image_file(*view, fetch.source.pin, fetch.bytes, [this, fetch](View data, int64_t ctime_ns) {
            reads_of_images_--;
            if (session_.is_up()) send_content(fetch, data, ctime_ns);
        });
        return true;
    }
    auto file = file_behind(fetch.source);
    // Only an installed file is pinned without the right to read it.
    if (file && fetch.source.pin && is_path_only(file->get()))
        file = std::make_shared<UniqueFd>(open(fmt::format("/proc/self/fd/{}", file->get()).c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
    int64_t ctime_ns = 0;
    Bytes data;
    // The node compares ctimes to see whether this is the content of its snapshot.
    struct stat facts{};
    if (file && (fstat(file->get(), &facts) < 0 || !has_distinct_ctime(facts))) file.reset();
    if (!file || !read_beginning(file->get(), fetch.bytes, ctime_ns, data)) data.clear();
    send_content(fetch, data, ctime_ns);
    return true;
}

void MetadataServer::send_content(const cache::FetchContent& fetch, View data, int64_t ctime_ns) {
    cache::FileContent content{fetch.file, ctime_ns, data};
    stats_.round_trips += fetch.is_awaited;
    stats_.calls[SYS_read].bytes_in += content.data.size();
    if (auto t = fetch.is_awaited ? table_.thread(fetch.source.tid) : nullptr)
        t->process->calls++, stats_.link_times.note_exchange(t->process->pid, monotonic_seconds());
    send(content);
}

bool MetadataServer::apply(const cache::NoteRead& note) {
    if (auto pin = pins_.find(note.pin)) read_entries(pin->get(), 0);                 // in case it is a directory
    auto file = file_behind({.pin = note.pin});
    if (!file || fcntl(file->get(), F_SETFL, O_NONBLOCK) < 0) return true;
    char first = 0;
    std::ignore = pread(file->get(), &first, 1, 0);
    fcntl(file->get(), F_SETFL, O_NONBLOCK | O_NOATIME);
    return true;
}

// A process that comes home maps the file again.
bool MetadataServer::apply(const cache::NoteMapped& note) {
    auto t = table_.thread(note.source.tid);
    if (auto file = t ? file_behind(note.source) : nullptr) kept_.keep(t->process->pid, cache::key_of(note.facts, {}), file->get());
    if (t && kept_.has_many_new(t->process->pid)) file_server_.ask_what_is_mapped(*t->process);
    return true;
}

bool MetadataServer::apply(const cache::NoteOpened& note) {
    auto t = table_.thread(note.tid);
    if (auto pin = t ? pins_.find(note.pin) : nullptr) hooks_.on_cached_open(*t->process, pin->get());
    return true;
}

bool MetadataServer::apply(const cache::NoteLookup& note) {
    const auto path = as_text(note.path);
    if (!path.starts_with('/') || path.contains('\0') || path.size() > 2 * PATH_MAX) return false;
    if (auto t = table_.thread(note.tid)) hooks_.on_cached_lookup(*t->process, note);
    return true;
}

// An image has no pin of ours, and does not change.
bool MetadataServer::apply(const cache::NoteListed& note) {
    const auto& [pin, tid, fd] = note.directory;
    auto t = table_.thread(tid);
    if (!t) return true;
    auto directory = pin ? pins_.find(pin) : std::make_shared<UniqueFd>(path_of_descriptor(tid, fd));
    if (directory && *directory) hooks_.on_cached_listing(*t->process, directory->get());
    return true;
}

// ---- invalidations ----

void MetadataServer::forget_names() {
    known_names_.forget();
    if (!session_.is_up()) known_names_.take_news(), pins_.release_all();
}

// Who waits for a file by asking again and again hears nothing else from us, ahead of which he could be told. Changes come in bursts,
// and mostly some answer takes them along: so a moment later. Mounts can't be waited for by the loop, which would use up their event.
void MetadataServer::watch_names() {
    constexpr std::chrono::milliseconds kSoon{5}, kNowAndThen{1000};
    if (!session_.is_up()) return;
    link_.send_leader();
    if (known_names_.holds_anything()) names_look_.ring_in(kNowAndThen);
    if (!known_names_.in_use()) return;
    loop_.watch_readable(inotify_.fd(), [this, kSoon] {
        names_look_.ring_in(kSoon);
        loop_.unwatch_readable(inotify_.fd());
    });
}

Bytes MetadataServer::news_of_names() {
    if (known_names_.holds_anything() && !names_look_.is_set()) names_look_.ring_in(std::chrono::milliseconds(1));
    known_names_.look();
    auto news = known_names_.take_news();
    if (!news) return {};
    if (std::exchange(moves_told_, news->moves) != news->moves)
        for (auto& [pid, p] : table_.processes()) p->names_from.reset();
    return to_bytes(*news);
}

void MetadataServer::on_looked_up(uint32_t nr, uint64_t number) {
    if (!find_row(nr)) return session_.link_lost({fmt::format("the node has answered system call {}", nr)});
    auto& count = stats_.calls[nr];
    count.count += number, count.served_on_node += number;
}

void MetadataServer::join(MigrationRegistry& registry) {
    auto resume = [this](Process& p, Resumption how) {
        if (how == Resumption::came_home || how == Resumption::left_home) views_.forget(p.pid);
    };
    auto inherit = [this](Process& parent, Process& child) {
        auto flags = parent.threads.at(child.unborn_of)->call.active()->call.guest[0];
        if (flags & CLONE_FS) views_.exclude(parent.pid);
        views_.on_fork(parent.pid, child.pid);
        if (flags & kNamespacesOfHome) before_identity_change(child);
    };
    auto forget = [this](Process& p, ProgramEnd end) {
        p.names_from.reset();
        end == ProgramEnd::exec && p.state.is_remote() ? views_.on_exec(p.pid) : views_.forget(p.pid);
    };
    registry.add({.resume = resume, .inherit = inherit, .forget = forget});
}

}  // namespace omx
