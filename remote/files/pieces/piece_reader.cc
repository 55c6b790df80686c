#include "remote/files/pieces/piece_reader.h"
#include "protocol/base/present.h"
#include "protocol/recorder/precondition.h"

namespace omx {

using namespace pieces;

PieceReader::~PieceReader() {
    if (cache_) loop_.unwatch_readable(cache_->fd());
}

bool PieceReader::has_cache() {
    if (auto socket = std::exchange(may_connect_, false) ? hooks_.connect_to_cache() : UniqueFd()) {
        cache_.emplace(plain_channel(std::move(socket)), loop_);
        loop_.watch_readable(cache_->fd(), [this] { on_cache(); });
    }
    return cache_.has_value();
}

void PieceReader::read(const Range& range, PartSink sink) {
    OMX_EXPECT(range.at < range.end && range.end <= range.content.bytes, 0);
    reads_[++last_id_] = {.left = range, .sink = std::move(sink), .requested_to = range.at - range.at % kPieceBytes};
    send_requests();
}

// The daemon keeps libraries whole, so their pieces are of use only to other nodes, which takes keys.
void PieceReader::read_mapped(const FileKey& key, uint64_t from, uint64_t end, PartSink sink) {
    constexpr uint64_t kMinBytesWithKeys = 128 << 10, kMinBytes = 8 << 20;
    const bool uses_cache = key.cacheable && key.bytes >= (home_.key() ? kMinBytesWithKeys : kMinBytes) && has_cache();
    read({{.id = key.handle}, ContentId::of(key), from, end, uses_cache}, std::move(sink));
}

bool PieceReader::awaits_home() const {
    return std::ranges::any_of(requests_, [](auto& each) { return each.second.is_at_home; });
}

// Long reads leave half of the requests to short ones, for which a thread may wait at a single page.
void PieceReader::send_requests() {
    constexpr uint64_t kWindowBytes = 4 << 20, kShortWindowBytes = 256 << 10;
    auto may_request = [this](const Read& read) {
        auto window = requests_.size() < kMaxRequests / 2 ? kWindowBytes : kShortWindowBytes;
        return requests_.size() < kMaxRequests && read.requested_to < std::min(read.left.end, read.left.at + window);
    };
    for (auto& [id, read] : reads_)
        for (; may_request(read); read.requested_to += kPieceBytes) {
            const PieceId piece{read.left.content, read.requested_to};
            const bool uses_cache = cache_ && read.left.uses_cache;
            requests_[++last_id_] = {id, read.left.file, piece, uses_cache};
            uses_cache ? codec::append<ToCache>(to_cache_, FindPiece{last_id_, piece}) : ask_home(last_id_, false);
        }
    if (!to_home_.empty()) home_.send(FrameType::pieces, 0, View(to_home_));
    if (cache_ && !to_cache_.empty()) cache_->send(FrameType::pieces, 0, View(to_cache_), Link::Priority::bulk);
    to_home_.clear();
    to_cache_.clear();
}

void PieceReader::ask_home(uint64_t request, bool takes_referral) {
    auto& open = requests_.at(request);
    open.is_at_home = true;
    codec::append<ToHome>(to_home_, GetPiece{request, open.file, open.piece, takes_referral});
}

bool PieceReader::is_open(uint64_t request, bool at_home) const {
    auto found = requests_.find(request);
    return found != requests_.end() && found->second.is_at_home == at_home;
}

bool PieceReader::on_frame(View body, const std::function<void(const GuardedContent&)>& on_guarded) {
    const bool is_sound = codec::for_each<pieces::FromHome>(body, [&]<class Message>(const Message& message) {
        if constexpr (std::is_same_v<Message, PieceData>) return take(message, true);
        if constexpr (std::is_same_v<Message, Referral>) return take(message);
        if constexpr (std::is_same_v<Message, GuardedContent>) on_guarded(message);
        return true;
    });
    send_requests();
    return is_sound;
}

void PieceReader::on_cache() {
    auto on_message = [this]<class Message>(const Message& message) {
        if constexpr (std::is_same_v<Message, PieceData>) return take(message, false);
        if constexpr (std::is_same_v<Message, SourceOffer>) codec::append<ToHome>(to_home_, message);
        if constexpr (std::is_same_v<Message, PieceMiss>) {
            if (!is_open(message.request, false)) return false;
            ask_home(message.request, message.takes_referral);
        }
        return true;
    };
    hooks_.before_cached_data();
    for (bool has_more = true; cache_ && has_more; has_more = cache_ && present(cache_).has_buffered_frame()) {
        auto received = cache_->receive();
        const auto frame = received.value_or(std::nullopt);
        if (!received || (frame && !codec::for_each<FromCache>(frame->body, on_message))) lose_cache();
    }
    send_requests();
}

void PieceReader::lose_cache() {
    if (cache_) loop_.unwatch_readable(cache_->fd());
    cache_.reset();
    for (const auto& [id, request] : requests_)
        if (!request.is_at_home) ask_home(id, false);
}

bool PieceReader::take(const Referral& referral) {
    if (!is_open(referral.request, true) || referral.sources.size() > kMaxSources) return false;
    auto& request = requests_.at(referral.request);
    request.is_at_home = false;
    cache_&& request.uses_cache ? codec::append<ToCache>(to_cache_, referral) : ask_home(referral.request, false);
    return true;
}

bool PieceReader::take(const PieceData& answer, bool from_home) {
    if (!is_open(answer.request, from_home) || answer.data.size() > requests_.at(answer.request).piece.bytes())
        return false;
    const auto request = requests_.extract(answer.request).mapped();
    if (from_home && cache_ && request.uses_cache) codec::append<ToCache>(to_cache_, answer);
    auto found = reads_.find(request.read);
    if (found == reads_.end()) return true;
    auto& read = found->second;
    // A mapping shows a file's changes, but a delegation ends with the first.
    const int32_t error = request.file.is_delegated && !answer.is_current ? ESTALE : answer.error;
    if (request.piece.offset > read.left.at) {
        read.early[request.piece.offset] = {error, Bytes(answer.data.begin(), answer.data.end())};
        return true;
    }
    for (bool goes_on = deliver(read, error, answer.data); goes_on;) {
        auto next = read.early.extract(read.left.at);
        if (!next) return true;
        goes_on = deliver(read, next.mapped().error, next.mapped().data);
    }
    reads_.erase(found);
    return true;
}

// False if the read is over, which it also is if the file has shrunk.
bool PieceReader::deliver(Read& read, int32_t error, View piece) {
    auto& left = read.left;
    FilePart part{.offset = left.at, .error = error};
    part.data = piece.subspan(std::min(piece.size(), left.at % kPieceBytes));
    part.data = part.data.first(std::min(part.data.size(), left.end - left.at));
    left.at += part.data.size();
    part.is_last = error || left.at == left.end || piece.size() < kPieceBytes;
    if (part.is_last) left.end = left.at;
    read.sink(part);
    return !part.is_last;
}

}  // namespace omx
