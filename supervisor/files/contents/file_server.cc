// Files whose content the node wants: named by a handle that home gave out, sent in pieces that never delay a call.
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
#include "supervisor/process/open_files/outsiders.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

namespace {
constexpr size_t kPieceBytes = 256 << 10;
constexpr size_t kQueueBytes = 1 << 20;  // so much may wait in the link
}  // namespace

Result<FileKey> FileServer::register_file(HomePid pid, UniqueFd file) {
    if (files_.size() >= most_files_)
        return fail(fmt::format("the node would have to fetch more than {} mapped files at once (raise --limit files=N)", most_files_));
    if (auto served = ServedFile::behind(file.get())) {
        auto key = served->key();
        if (!key) return key;
        key->handle = next_file_++;
        kept_.keep(pid, *key, served->path());
        if (!served->has_no_local_writer()) kept_.watch_served(pid, served->path()->get());
        files_[key->handle] = {.fd = std::move(file), .served = std::move(served)};
        if (auto p = table_.process(pid); p && kept_.has_many_new(pid)) ask_what_is_mapped(*p);
        return key;
    }
    if (is_path_only(file.get())) file = OriginalFiles(pid, HomeTid(pid.value)).readable(file.get(), files_);
    if (!file) return fail("a file that it maps can't be opened any more");
    auto key = key_of(file.get());
    if (!key) return key;
    key->handle = next_file_++;
    struct stat facts{};
    bool has_writer = SharedFiles::may_write(file.get()) ||
                      (SharedFiles::one_page_cache(file.get()) && somebody_has_it_to_write(file.get()));
    key->cacheable = key->cacheable && !has_writer && fstat(file.get(), &facts) == 0 && will_get_new_key(file.get(), facts);
    auto reader = kept_.keep(pid, *key, file.get());
    if (has_writer) note_writer(file.get());
    files_[key->handle] = {.fd = std::move(file), .reader = std::move(reader)};
    if (auto p = table_.process(pid); p && kept_.has_many_new(pid)) ask_what_is_mapped(*p);
    return key;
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

void FileServer::on_file_get(uint64_t id, const FileGet& get) {
    if (!begin_read(get.handle))
        return session_.link_lost({fmt::format("the node asked for a file by the unknown handle {}", get.handle)});
    transfers_.push_back(
        {id, get.handle, get.offset, get.offset + std::min<uint64_t>(get.bytes, ~uint64_t{0} - get.offset)});
    send_files();
}

void FileServer::on_file_done(const FileDone& done) {
    files_.erase(done.handle);
    std::erase_if(transfers_, [&](auto& t) { return t.handle == done.handle; });
}

ssize_t NamedFile::read(uint64_t offset, Bytes& to) const {
    auto own = reader.lock();                   // reading by the program's own open file would count as an access
    bool silently = own && is_path_only(own->get());
    int file = own && !silently ? own->get() : fd.get();
    MappedPiece mapped(file, offset, silently ? to.size() : 0);
    return read_silently(file, offset, mapped.bytes(), to);
}

FileData FileServer::send_piece(const Transfer& t, uint64_t bytes) {
    FileData data{.handle = t.handle, .offset = t.at, .last = t.at + bytes >= t.end, .data = {}};
    Bytes piece(bytes);
    auto n = files_.at(t.handle).read(t.at, piece);
    if (n < 0) data.error = errno;
    data.last |= n <= 0 || t.at + static_cast<uint64_t>(n) >= t.end;
    data.data = View(piece.data(), static_cast<size_t>(std::max<ssize_t>(n, 0)));
    link_.send(FrameType::file_data, t.id, data, Link::Priority::bulk);
    return data;
}

void FileServer::read_served_piece(Transfer& transfer, uint64_t bytes) {
    transfer.read = ++last_read_;
    files_.at(transfer.handle).served->read(transfer.at, bytes, [this, number = transfer.read, bytes](View piece, int error) {
        auto t = std::ranges::find(transfers_, number, &Transfer::read);
        if (t == transfers_.end() || !session_.is_up()) return;
        FileData data{.handle = t->handle, .offset = t->at, .last = piece.size() < bytes || t->at + bytes >= t->end, .data = piece};
        data.error = error;
        link_.send(FrameType::file_data, t->id, data, Link::Priority::bulk);
        stats_.file_bytes_fetched += piece.size();
        t->at += piece.size(), t->read = 0;
        if (data.last) transfers_.erase(t);
        send_files();
    });
}

bool FileServer::send_files() {
    auto next = [&] { return std::ranges::find(transfers_, 0, &Transfer::read); };
    auto more = [&] {
        return session_.is_up() && next() != transfers_.end() && link_.queued_bytes() < kQueueBytes;
    };
    while (more()) {
        // In turns: what a guest waits for at a page of one file must not wait until all of another has been sent.
        std::rotate(next(), next() + 1, transfers_.end());
        auto& t = transfers_.back();
        auto bytes = std::min<uint64_t>(kPieceBytes, t.end - t.at);
        if (files_.at(t.handle).served) {
            read_served_piece(t, bytes);
            continue;
        }
        auto sent = send_piece(t, bytes);
        stats_.file_bytes_fetched += sent.data.size();
        t.at += sent.data.size();
        if (sent.last) transfers_.pop_back();
    }
    return more();
}

// A copy may stand for the file only where nobody can change it unseen: by this descriptor or as another user (F25).
bool is_steady(int file) {
    struct stat st;
    return fstat(file, &st) == 0 && S_ISREG(st.st_mode) && st.st_uid == 0 && !(st.st_mode & (S_IWGRP | S_IWOTH)) &&
           (fcntl(file, F_GETFL) & O_ACCMODE) == O_RDONLY && !somebody_has_it_to_write(file);
}

void FileServer::join(MigrationRegistry& registry) {
    auto resume = [this](Process& p, Resumption) { lookups_.forget(p.pid); };
    // At an exec they are the new program's already.
    auto forget = [this](Process& p, ProgramEnd end) {
        if (end != ProgramEnd::exec) lookups_.forget(p.pid);
    };
    registry.add({.resume = resume, .forget = forget});
}

}  // namespace omx
