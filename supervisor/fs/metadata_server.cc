// What the node is told of names of files, so that its guests' next questions needn't come here: known_names.h.
#include "supervisor/fs/metadata_server.h"

#include <limits.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <sstream>

#include "supervisor/base/job_setup.h"
#include "supervisor/base/stats.h"
#include "supervisor/process/migration_registry.h"
#include "supervisor/process/process_table.h"
#include "supervisor/session/node_session.h"

namespace omx {

namespace {
// Empty: it lies nowhere any more, or can't be told.
std::string working_directory(HomePid pid) {
    std::array<char, PATH_MAX> text;
    auto n = readlink(fmt::format("/proc/{}/cwd", pid.value).c_str(), text.data(), text.size());
    std::string path(text.data(), n > 0 && n < PATH_MAX ? static_cast<size_t>(n) : 0);
    return path.starts_with('/') && !path.ends_with(" (deleted)") ? path : std::string();
}

// Of the directory that a link in /proc leads to. Empty: that path leads elsewhere, or it is no directory.
std::string path_behind(const std::string& link) {
    std::error_code gone;
    std::string path = std::filesystem::read_symlink(link, gone);
    struct statx opened, named;
    auto look = [](const std::string& at, struct statx& facts) {
        return statx(AT_FDCWD, at.c_str(), AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, STATX_TYPE | STATX_INO | STATX_MNT_ID, &facts) == 0;
    };
    bool is_there = path.starts_with('/') && look(link, opened) && look(path, named) && S_ISDIR(opened.stx_mode);
    return is_there && opened.stx_ino == named.stx_ino && opened.stx_mnt_id == named.stx_mnt_id ? path : std::string();
}

// Where programs are looked for: $PATH.
const std::vector<std::string>& search_path() {
    static const auto path = [] {
        std::vector<std::string> all;
        std::istringstream directories(getenv("PATH") ? getenv("PATH") : "");
        for (std::string one; std::getline(directories, one, ':');)
            if (one.starts_with('/')) all.push_back(one);
        return all;
    }();
    return path;
}
}  // namespace

// Who doesn't find a program in one directory asks for it in the next.
void MetadataServer::tell_along_path(std::string_view program) {
    auto name = program.substr(std::min(program.rfind('/'), program.size()));
    auto& path = search_path();
    auto here = std::ranges::find(path, program.substr(0, program.size() - name.size()));
    while (here != path.end() && ++here != path.end()) known_names_.asked(*here + std::string(name), "", {});
}

// Behind a question about a name, ahead of its answer. Where a process is, is told once it has asked from there: by then each part of
// that path is watched, and it has to be there still.
void MetadataServer::tell_of_names(Thread& t, int64_t result) {
    auto& p = *t.process;
    auto& call = t.call.active()->call;
    auto question = NameQuestion::of(call.nr, call.deputy);
    if (changes_view_of_names(call.nr)) p.names_from.reset();
    bool opened = result >= 0 && (call.nr == SYS_openat || call.nr == SYS_open);
    if (!question || !direct_ || !may_tell_ahead(p)) return;
    auto text = in_slot(t, question->path, 1);                     // it ends by a NUL: see decode_call
    if (!text) return;
    std::string path(reinterpret_cast<const char*>(text)), directory = p.names_from.value_or("");
    bool users_files = setup_.node_features.has(Feature::user_files), from_there = !path.starts_with('/') && question->directory < 0;
    if ((question->directory >= 0 && !users_files) || (opened && !(users_files && from_there && directory.empty()))) return;
    if (from_there) directory = working_directory(p.pid);
    auto from = question->directory < 0 ? directory : path_behind(fmt::format("/proc/{}/fd/{}", t.tid.value, question->directory));
    known_names_.asked(path, from, *question, users_files);
    if (result == -ENOENT) tell_along_path(path);
    if (from_there && working_directory(p.pid) != directory) directory.clear();
    if (!known_names_.in_use() || p.names_from == directory) return;
    p.names_from = directory;
    known_names_.may_use(p.pid, directory);
}

std::string MetadataServer::watched_path_of(int fd) const {
    auto path = known_names_.in_use() ? path_behind(fmt::format("/proc/self/fd/{}", fd)) : "";
    return known_names_.is_watched(path) ? path : "";
}

// Who waits for a file by asking again and again hears nothing else from us, ahead of which he could be told. Changes come in bursts,
// and mostly some answer takes them along: so a moment later. Mounts can't be waited for by the loop, which would use up their event.
void MetadataServer::watch_names() {
    constexpr std::chrono::milliseconds kSoon{5}, kNowAndThen{1000};
    if (!session_.is_up()) return;
    names_look_.ring_in(kNowAndThen);
    link_.send_leader();
    loop_.watch_readable(known_names_.changes(), [this, kSoon] {
        names_look_.ring_in(kSoon);
        loop_.unwatch_readable(known_names_.changes());
    });
}

// For the link, ahead of each frame.
Bytes MetadataServer::news_of_names() {
    if (known_names_.in_use() && !names_look_.is_set()) names_look_.ring_in(std::chrono::milliseconds(1));
    known_names_.look();
    if (!known_names_.has_news()) return {};
    auto news = known_names_.take_news();
    if (news.moved)
        for (auto& [pid, p] : table_.processes()) p->names_from.reset();
    return encode_frame(news);
}

void MetadataServer::on_looked_up(uint32_t nr, uint64_t number) {
    if (!find_row(nr)) return session_.link_lost({fmt::format("the node has answered system call {}", nr)});
    auto& count = stats_.calls[nr];
    count.count += number, count.served_on_node += number;
}

void MetadataServer::join(MigrationRegistry& registry) {
    registry.add(this, {.forget = [](Process& p, ProgramEnd) { p.names_from.reset(); }});
}

}  // namespace omx
