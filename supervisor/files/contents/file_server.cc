#include "supervisor/files/contents/file_server.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstring>

#include "loader/dump/capture.h"
#include "loader/dump/original_files.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/os/silent_read.h"
#include "supervisor/base/slow_io/served_file.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/process/open_files/file_writers.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

Result<FileKey> FileServer::register_file(HomePid pid, UniqueFd file) {
    if (files_.size() >= most_files_)
        return fail(fmt::format("the node would have to fetch more than {} mapped files at once (raise --limit files=N)", most_files_));
    if (auto served = ServedFile::behind(file.get())) {
        auto key = OMX_VALUE(served->key());
        key.handle = next_file_++;
        kept_.keep(pid, key, served->path());
        if (!served->has_no_local_writer()) kept_.watch_served(pid, served->path()->get());
        files_[key.handle] = {.fd = std::move(file), .served = std::move(served)};
        if (auto p = table_.process(pid); p && kept_.has_many_new(pid)) ask_what_is_mapped(*p);
        return key;
    }
    if (is_path_only(file.get())) file = OriginalFiles(pid, HomeTid(pid.value)).readable(file.get(), files_);
    if (!file) return fail("a file that it maps can't be opened any more");
    auto key = OMX_VALUE(key_of(file.get()));
    key.handle = next_file_++;
    struct stat facts{};
    bool has_writer = SharedFiles::may_write(file.get()) ||
                      (SharedFiles::one_page_cache(file.get()) && somebody_has_it_to_write(file.get()));
    key.cacheable = key.cacheable && !has_writer && fstat(file.get(), &facts) == 0 && will_get_new_key(file.get(), facts);
    auto reader = kept_.keep(pid, key, file.get());
    if (has_writer) note_writer(file.get());
    files_[key.handle] = {.fd = std::move(file), .reader = std::move(reader)};
    if (auto p = table_.process(pid); p && kept_.has_many_new(pid)) ask_what_is_mapped(*p);
    return key;
}

Result<FileKey> FileServer::register_for_image(HomePid pid, UniqueFd file) {
    auto key = OMX_VALUE(register_file(pid, std::move(file)));
    unsent_[pid].push_back(key.handle);
    return key;
}

// A report that the file is unmapped has had no effect while this handle was out, so the node is asked again.
void FileServer::release_file(uint64_t handle) {
    auto file = files_.extract(handle);
    if (file) kept_.check_removal(file.mapped().fd.get());
}

void FileServer::on_unmapped(FileId file) {
    kept_.forget_unmapped(file, [this](uint64_t handle) { return files_.contains(handle); });
}

void FileServer::release_unsent(HomePid pid) {
    auto unsent = unsent_.extract(pid);
    if (!unsent) return;
    for (auto handle : unsent.mapped()) release_file(handle);
}

void FileServer::note_writer(int file) { kept_.watch_private_mappings(file); }

// See kept_files.h.
void FileServer::ask_what_is_mapped(const Process& p) {
    auto lives = std::ranges::find_if(p.threads, [](auto& t) { return !t.second->call.has_ended(); });
    if (!p.state.is_remote() || p.homecoming || p.state.has_outdated_guest() || !session_.is_up() ||
        session_.is_broken() || lives == p.threads.end())
        return;
    auto question = session_.new_query_id();                       // of no thread
    kept_.ask(p.pid, question);
    link_.send(FrameType::proc_ask, question, ProcAsk{.pid = p.pid, .task = lives->first,
                                                      .file = static_cast<uint8_t>(ProcFile::maps), .data = {}});
}

void FileServer::on_what_is_mapped(uint64_t question, std::string_view text) {
    auto maps = parse_maps(text);
    auto stale = maps ? kept_.sweep(question, *maps, [this](uint64_t handle) { return files_.contains(handle); }) : std::nullopt;
    if (auto p = stale ? table_.process(*stale) : nullptr) p->state.want_home("a file that it has mapped has been changed");
}

const NamedFile* FileServer::begin_read(uint64_t handle) {
    auto file = files_.find(handle);
    if (file == files_.end()) return nullptr;
    stats_.file_reads++;
    if (!std::exchange(file->second.fetched, true)) stats_.files_fetched++;
    return &file->second;
}

ssize_t NamedFile::read(uint64_t offset, Bytes& to) const {
    auto own = reader.lock();                   // reading by the program's own open file would count as an access
    // The reader is gone if the process runs at home by now.
    bool silently = own ? is_path_only(own->get()) : is_data_file(fd.get());
    int file = own && !silently ? own->get() : fd.get();
    MappedPiece mapped(file, offset, silently ? to.size() : 0);
    return read_silently(file, offset, mapped.bytes(), to);
}

// A copy may stand for the file only where nobody can change it unseen: by this descriptor or as another user (F25).
bool is_steady(int file) {
    struct stat st;
    return fstat(file, &st) == 0 && S_ISREG(st.st_mode) && st.st_uid == 0 && !(st.st_mode & (S_IWGRP | S_IWOTH)) &&
           (fcntl(file, F_GETFL) & O_ACCMODE) == O_RDONLY && !somebody_has_it_to_write(file);
}

void FileServer::join(MigrationRegistry& registry) {
    auto resume = [this](Process& p, Resumption how) {
        lookups_.forget(p.pid);
        if (how == Resumption::stayed_home) release_unsent(p.pid);
    };
    auto forget = [this](Process& p, ProgramEnd end) {
        release_unsent(p.pid);
        // At an exec they are the new program's already.
        if (end != ProgramEnd::exec) lookups_.forget(p.pid);
    };
    registry.add({.resume = resume, .forget = forget});
}

}  // namespace omx
