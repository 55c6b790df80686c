#include "supervisor/files/pieces/piece_sender.h"

#include <sys/syscall.h>

#include "loader/dump/capture.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/os/cache_directory.h"
#include "supervisor/base/slow_io/served_file.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/files/delegation/delegation_server.h"
#include "supervisor/links/node/node_session.h"

namespace omx {

using namespace pieces;

namespace {

constexpr size_t kPiecesOfRun = 4;

}  // namespace

void PieceSender::on_frame(View body) {
    if (!codec::for_each<ToHome>(body, [this](const auto& message) { return take(message); }))
        return session_.link_lost({"the node sent a pieces frame that makes no sense"});
    queue_run();
    send_some();
}

void PieceSender::on_file_get(uint64_t id, const FileGet& get) {
    auto done = [this, id, get](int, View data, int error) {
        const bool is_last = error || data.empty() || data.size() == get.bytes;
        link_.send(FrameType::file_data, id, FileData{get.handle, get.offset, error, is_last, data},
                   Link::Priority::bulk);
        stats_.file_bytes_fetched += data.size();
        open_gets_--;
        if (!is_last) on_file_get(id, {get.handle, get.offset + data.size(), get.bytes - data.size()});
    };
    open_gets_++;
    waiting_[{.id = get.handle}].push_back({get.offset, std::min(get.bytes, kPiecesOfRun * pieces::kPieceBytes), done});
}

void PieceSender::clear() {
    waiting_.clear();
    directory_.reset();
    run_.clear();
    unanswered_ = open_gets_ = 0;
    links_++;
}

bool PieceSender::take(const GetPiece& get) {
    if (!get.piece.is_valid() || ++unanswered_ > kMaxRequests) return false;
    const bool continues =
        !run_.empty() && run_.size() < kPiecesOfRun && run_.back().file == get.file &&
        get.piece == PieceId{run_.back().piece.content, run_.back().piece.offset + pieces::kPieceBytes};
    if (!continues) queue_run();
    run_.push_back(get);
    return true;
}

void PieceSender::queue_run() {
    if (run_.empty()) return;
    const auto run = std::exchange(run_, {});
    const uint64_t offset = run.front().piece.offset, end = run.back().piece.offset + run.back().piece.bytes();
    waiting_[run.front().file].push_back({offset, end - offset, std::bind_front(&PieceSender::answer, this, run)});
}

// Tickets are secrets, so a node with a plain link neither is a source nor hears of one.
bool PieceSender::take(const SourceOffer& offer) {
    auto address = peer_address(link_.fd());
    auto folder = link_.key() ? cache_directory() : "";
    if (!address || folder.empty() || !make_private_directory(folder)) return true;
    if (auto opened = SourceDirectory::open(folder + "/sources", {*address, offer.ticket}))
        directory_ = std::move(*opened);
    return true;
}

// Referrals never fill the link, so each call does only a little work.
bool PieceSender::send_some() {
    constexpr size_t kQueueBytes = 1 << 20, kRunsAtOnce = 4;
    auto can_send = [this] { return !waiting_.empty() && session_.is_up() && link_.queued_bytes() < kQueueBytes; };
    for (size_t runs = 0; runs < kRunsAtOnce && can_send(); runs++) read_next();
    return can_send();
}

// Files take turns, so that a page of one does not wait for all of another.
void PieceSender::read_next() {
    auto next = waiting_.upper_bound(last_served_);
    if (next == waiting_.end()) next = waiting_.begin();
    last_served_ = next->first;
    const auto [is_delegated, id] = last_served_;
    auto read = std::move(next->second.front());
    next->second.pop_front();
    if (next->second.empty()) waiting_.erase(next);
    const auto* mapped = is_delegated ? nullptr : files_.begin_read(id);
    if (mapped && mapped->served) {
        auto finish = [this, done = read.done, path = mapped->served->path(), link = links_](View data, int error) {
            if (link == links_ && session_.is_up()) done(path->get(), data, error);
        };
        return mapped->served->read(read.offset, read.bytes, finish);
    }
    // The node may have given the file up while this request waited. That ends in EBADF.
    const int file = mapped ? mapped->fd.get() : is_delegated ? delegations_.guarded_file(id) : -1;
    data_.resize(read.bytes);
    auto bytes = mapped ? mapped->read(read.offset, data_)
                        : pread(file, data_.data(), data_.size(), static_cast<off_t>(read.offset));
    bytes < 0 ? read.done(file, {}, errno) : read.done(file, View(data_).first(static_cast<size_t>(bytes)), 0);
}

// A change alters the key before it alters the content, so a key that holds after the read vouches for the data.
void PieceSender::answer(const Run& run, int file, View data, int error) {
    auto key = key_of(file);
    const bool is_unchanged = key && ContentId::of(*key) == run.front().piece.content;
    body_.clear();
    Bytes referrals;  // They hold secrets, which must not be compressed together with data.
    for (const auto& get : run) {
        auto piece = data.first(std::min(data.size(), get.piece.bytes()));
        data = data.subspan(piece.size());
        const bool is_whole = piece.size() == get.piece.bytes(), is_current = is_unchanged && is_whole;
        auto sources = directory_ && is_current ? directory_->add_holder(get.piece) : std::vector<PieceSource>();
        if (get.takes_referral && !sources.empty()) {
            auto now = static_cast<uint64_t>(std::chrono::steady_clock::now().time_since_epoch().count());
            codec::append<pieces::FromHome>(referrals,
                                            Referral{get.request, digest_of_piece(piece), now, std::move(sources)});
            continue;
        }
        // A short read of a file that has not shrunk must not pass for its end.
        if (!error && is_unchanged && !is_whole) error = EIO;
        codec::append<pieces::FromHome>(body_, PieceData{get.request, error, is_current, piece});
        (get.file.is_delegated ? stats_.calls[SYS_read].bytes_in : stats_.file_bytes_fetched) += piece.size();
    }
    unanswered_ -= run.size();
    if (!referrals.empty()) link_.send(FrameType::pieces, 0, View(referrals));
    if (!body_.empty()) link_.send(FrameType::pieces, 0, View(body_), Link::Priority::bulk);
}

}  // namespace omx
