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

void PieceSender::on_frame(View body) {
    if (!codec::for_each<ToHome>(body, [this](const auto& message) { return take(message); }))
        return session_.link_lost({"the node sent a pieces frame that makes no sense"});
    send_some();
}

void PieceSender::clear() {
    waiting_.clear();
    directory_.reset();
    unanswered_ = 0;
    links_++;
}

bool PieceSender::take(const GetPiece& get) {
    if (!get.piece.is_valid() || ++unanswered_ > kMaxRequests) return false;
    waiting_[get.file].push_back(get);
    return true;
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
    for (size_t runs = 0; runs < kRunsAtOnce && can_send(); runs++) read(next_run());
    return can_send();
}

// Files take turns, so that a page of one does not wait for all of another.
PieceSender::Run PieceSender::next_run() {
    constexpr size_t kMaxPieces = 4;
    auto next = waiting_.upper_bound(last_served_);
    if (next == waiting_.end()) next = waiting_.begin();
    last_served_ = next->first;
    auto& queue = next->second;
    Run run;
    for (auto piece = queue.front().piece; !queue.empty() && queue.front().piece == piece && run.size() < kMaxPieces;
         piece.offset += pieces::kPieceBytes) {
        run.push_back(queue.front());
        queue.pop_front();
    }
    if (queue.empty()) waiting_.erase(next);
    return run;
}

void PieceSender::read(const Run& run) {
    const auto [is_delegated, id] = run.front().file;
    const uint64_t offset = run.front().piece.offset;
    data_.resize(run.back().piece.offset + run.back().piece.bytes() - offset);
    const auto* mapped = is_delegated ? nullptr : files_.begin_read(id);
    if (mapped && mapped->served) {
        auto done = [this, run, path = mapped->served->path(), link = links_](View data, int error) {
            if (link == links_ && session_.is_up()) answer(run, path->get(), data, error);
        };
        return mapped->served->read(offset, data_.size(), done);
    }
    // The node may have given the file up while this request waited. That ends in EBADF.
    const int file = mapped ? mapped->fd.get() : is_delegated ? delegations_.guarded_file(id) : -1;
    auto bytes =
        mapped ? mapped->read(offset, data_) : pread(file, data_.data(), data_.size(), static_cast<off_t>(offset));
    bytes < 0 ? answer(run, file, {}, errno) : answer(run, file, View(data_).first(static_cast<size_t>(bytes)), 0);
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
