#include "supervisor/fs/promised_files.h"

#include <fcntl.h>
#include <limits.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <ctime>

#include "supervisor/base/job_setup.h"
#include "supervisor/base/spare_descriptors.h"
#include "supervisor/fs/file_server.h"
#include "supervisor/process/file_writers.h"
#include "supervisor/process/kept_files.h"
#include "supervisor/fs/metadata_server.h"

namespace omx {

namespace {
bool is_same_file(int one, int other) {
    struct stat x, y;
    return fstat(one, &x) == 0 && fstat(other, &y) == 0 && x.st_dev == y.st_dev && x.st_ino == y.st_ino;
}
}  // namespace

bool PromisedFiles::is_opened_again(const std::string& path) {
    constexpr size_t most = 1 << 16;
    if (opened_.size() >= most) opened_.clear();
    return !opened_.insert(path).second;
}

bool PromisedFiles::promise(const std::string& path, int fd, const std::optional<FileKey>& key, bool is_users) {
    constexpr size_t most = 1024, most_former = 256;
    static const bool can_be_opened = prctl(PR_GET_DUMPABLE) == 1;         // else /proc/PID/fd is root's (proc(5))
    auto known = files_.find(path);
    if (!can_be_opened || (files_.size() >= most && known == files_.end())) return false;
    if (known != files_.end() && is_same_file(known->second.fd.get(), fd)) return known->second.key = key, true;
    if (!can_spare_descriptor(WantedFor::promised_file)) return false;
    UniqueFd own(open(fmt::format("/proc/self/fd/{}", fd).c_str(), (is_users ? O_RDONLY | O_NONBLOCK : O_PATH) | O_CLOEXEC));
    if (!own) return false;
    if (known != files_.end()) former_.push_back(std::move(known->second.fd));
    if (former_.size() > most_former) former_.pop_front();
    files_.insert_or_assign(path, File{std::move(own), key});
    return true;
}

bool PromisedFiles::has_no_writer(const std::string& path) const {
    auto file = find(path);
    return file && has_no_other_writer(file->fd.get());
}

const PromisedFiles::File* PromisedFiles::find(const std::string& path) const {
    auto file = files_.find(path);
    return file == files_.end() ? nullptr : &file->second;
}

namespace {
// What a compiler has just written is read once.
bool has_lain_there(const struct stat& facts) {
    constexpr time_t seconds = 1;
    return facts.st_ctim.tv_sec + seconds < time(nullptr);
}

// Its user can't take its rights away between the node's open and the deputy's; and nobody wants to unmount what we keep open.
bool is_systems_directory(const struct stat& facts) {
    static const auto system = [] {
        struct stat usr;
        return stat("/usr", &usr) == 0 ? usr.st_dev : 0;
    }();
    return facts.st_uid == 0 && facts.st_dev == system;
}

bool same(const struct stat& x, const struct stat& y) {
    auto moments = [](const struct stat& s) {
        return std::array{s.st_mtim.tv_sec, s.st_mtim.tv_nsec, s.st_ctim.tv_sec, s.st_ctim.tv_nsec, s.st_atim.tv_sec, s.st_atim.tv_nsec};
    };
    return moments(x) == moments(y) && x.st_size == y.st_size;
}
}  // namespace

// Behind an open, once it has been read what the node is told of it. Only of files whose content nobody else can change unseen.
bool MetadataServer::promises(Thread& t, int file, const FileAhead& ahead, const std::string& path) {
    auto& call = t.call.active()->call;
    auto question = NameQuestion::of(call.nr, call.deputy);
    bool only_reads = ahead.holds_for(call.guest[call.nr == SYS_openat ? 2 : 1]);
    bool is_known = only_reads && (ahead.lib || ahead.is_whole()) && known_names_.in_use() && promised_.is_opened_again(path);
    if (!question || !is_known || !has_lain_there(ahead.facts)) return false;
    bool is_own = ahead.facts.st_uid == geteuid(), is_own_file = is_own && !ahead.is_directory();
    bool is_allowed = is_own && setup_.node_features.has(Feature::user_files);
    if (!is_allowed && !(ahead.is_directory() ? is_systems_directory(ahead.facts) : is_steady(file))) return false;
    // As it was asked for, so that the node knows the links on its way; from where a process is, the node finds it by itself.
    auto text = in_slot(t, question->path, 1);
    bool from_root = text && *text == std::byte{'/'};
    known_names_.asked(from_root ? std::string_view(reinterpret_cast<const char*>(text)) : path, "", *question);
    struct stat now;
    bool holds = known_names_.watches(path, ahead.facts) && fstat(file, &now) == 0 && same(now, ahead.facts);
    if (!holds || (is_own_file && !has_no_other_writer(file))) return false;
    return promised_.promise(path, file, ahead.lib ? std::optional(ahead.lib->file) : std::nullopt, is_own_file);
}

// Its guest has that file open already, by the number that the sixth argument says. False: it was never promised.
bool MetadataServer::open_promised(Thread& t, const CallHead& head, View body) {
    own_arena_.reset();
    auto call = decode_call(body, own_arena_);
    auto path = call && call->in_bytes ? reinterpret_cast<const char*>(call->deputy[1]) : "";
    auto file = promised_.find(path);
    if (!file) return false;
    if (file->key) kept_.keep(t.process->pid, *file->key, file->fd.get());
    ToldCall::Memory where{};
    snprintf(where.data(), where.size(), "/proc/%d/fd/%d", getpid(), file->fd.get());
    t.told.waiting.push_back({op(SYS_openat, {head.args[0], 0, head.args[2], 0}), where});
    // Its owner may have taken the right to read it away just now. The guest has the content, and the number must be in use.
    t.told.waiting.push_back({op(SYS_openat, {head.args[0], 0, head.args[2] | O_PATH, 0}, OMX_OP_IF_FAILED), where, static_cast<int>(head.args[5])});
    return true;
}

}  // namespace omx
