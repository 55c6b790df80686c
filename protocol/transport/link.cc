#include "protocol/transport/link.h"
#include "protocol/compression/link_compression.h"
#include "protocol/transport/receive_buffer.h"
#include "protocol/transport/send_queue.h"
#include "protocol/transport/unseen_frames.h"
#include "protocol/base/waiting.h"
#include <algorithm>
#include <chrono>

namespace omx {

namespace {

using Clock = std::chrono::steady_clock;

constexpr size_t kKeepScratchBytes = 1u << 20;
constexpr size_t kBigFrameBytes = 128u << 10;
constexpr auto kBigFramePatience = std::chrono::milliseconds(5);
// What the other end keeps for us until it hears that we have it: so much, and then it is told even if there is nothing
// else to say.
constexpr uint64_t kUnsaidBytes = 1u << 20, kUnsaidFrames = 4096;
// Up to here a copy into one piece costs less than the kernel's handling of three.
constexpr size_t kSmallBytes = 1024;

std::unexpected<Error> late(std::string what) { return std::unexpected(Error{std::move(what), ETIMEDOUT}); }

Error gone(std::string_view why) { return {fmt::format("the link is gone: {}", why), ECONNRESET}; }

// Everything that may be wrong with a header, before a byte is allocated for its body.
std::optional<Error> complaint(const FrameHeader& h, bool counts) {
    auto nonsense = [](std::string_view what) { return Error{fmt::format("the link's peer sends {}", what), EPROTO}; };
    if (h.length > kMaxFrameBytes) return nonsense(fmt::format("a frame of {} bytes", h.length));
    if (h.seen != 0 && !counts) return nonsense("a frame that counts ours, which nobody has asked for");
    if (!known(static_cast<FrameType>(h.type))) return nonsense(fmt::format("a frame of type {}", h.type));
    return std::nullopt;
}

}  // namespace

struct Link::Impl {
    Impl(std::unique_ptr<Channel> c, Loop& l) : channel(std::move(c)), loop(&l) {}

    std::unique_ptr<Channel> channel;
    Loop* loop;
    SendQueue queue;
    ReceiveBuffer buffer;
    LinkCounters counters;
    bool watching = false;              // for writability
    unsigned held = 0;                  // Togethers alive
    std::optional<Error> send_error;    // frames that have arrived are still delivered
    std::optional<Error> receive_error;
    std::optional<UnseenFrames> unseen; // kept for another connection
    std::optional<LinkCompression> compression;
    uint64_t said_frames = 0, said_bytes = 0;      // that we have received, as far as the other end knows

    uint16_t seen();
    bool much_is_unsaid() const;
    bool has_output() const { return !queue.empty() || channel->holds_unsent(); }
    bool over() const { return send_error && !unseen; }      // nothing that is sent will ever arrive

    void send(std::span<const iovec> pieces, size_t total, Priority, bool waits = false);
    size_t noted(ssize_t taken);
    size_t hand_over(const iovec*, size_t count);
    size_t hand_over_big(std::span<const iovec>, size_t total);
    void send_queued();
    void watch();
    void writable();
    Result<std::optional<Frame>> counted(const FrameHeader&, Frame);
    Result<std::optional<Frame>> parse();
    Result<size_t> received(ssize_t got);
    Result<std::optional<Frame>> receive();
    std::unexpected<Error> broken(Error);
};

// ---- sending ----

// Bytes that the socket took; 0 if it is full or broken.
size_t Link::Impl::hand_over(const iovec* pieces, size_t count) {
    auto taken = noted(channel->send(pieces, static_cast<int>(count)));
    if (channel->holds_unsent()) watch();
    size_t offered = 0;
    for (auto& piece : std::span(pieces, count)) offered += piece.iov_len;
    if (compression) compression->note_sent(channel->fd(), taken, !send_error && (taken < offered || channel->holds_unsent()));
    return taken;
}

size_t Link::Impl::noted(ssize_t taken) {
    if (taken > 0) {
        ++counters.sends;
        counters.bytes_out += static_cast<uint64_t>(taken);
        return static_cast<size_t>(taken);
    }
    if (taken < 0 && taken != -EAGAIN) {
        send_error = gone(std::strerror(static_cast<int>(-taken)));
        if (!unseen) queue.clear();
    }
    return 0;
}

// For the header of what leaves now.
uint16_t Link::Impl::seen() {
    if (!unseen) return 0;
    said_frames = counters.frames_in;
    said_bytes = counters.bytes_in;
    return static_cast<uint16_t>(counters.frames_in);
}

bool Link::Impl::much_is_unsaid() const {
    auto frames = counters.frames_in - said_frames;
    return frames >= kUnsaidFrames || (frames > 0 && counters.bytes_in - said_bytes >= kUnsaidBytes);
}

// `waits`: for a moment, if the socket is full.
void Link::Impl::send(std::span<const iovec> pieces, size_t total, Priority priority, bool waits) {
    if (over()) return;          // receive() tells
    ++counters.frames_out;
    bool urgent = priority != Priority::bulk;
    if (held || !queue.empty() || send_error) {
        queue.push(pieces, 0, urgent);
        if (urgent && !held) send_queued();
        return;
    }
    size_t taken = waits ? hand_over_big(pieces, total) : hand_over(pieces.data(), pieces.size());
    if (over()) return;
    // A frame that has left is copied while the other end is already at it.
    if (taken == total) return unseen ? unseen->add(pieces) : void();
    queue.push(pieces, taken, urgent);
    watch();
}

// A big answer is worth a moment's waiting for the socket: queueing what it doesn't take would copy it, and every
// other frame would wait behind it anyway. Bounded, so that two ends that both send can't hold each other up.
size_t Link::Impl::hand_over_big(std::span<const iovec> pieces, size_t total) {
    auto deadline = Clock::now() + kBigFramePatience;
    for (size_t taken = 0;;) {
        std::array<iovec, 3> left;
        size_t count = 0, skip = taken;
        for (auto piece : pieces) {
            size_t gone_already = std::min(skip, piece.iov_len);
            skip -= gone_already;
            if (piece.iov_len > gone_already)
                left[count++] = {static_cast<std::byte*>(piece.iov_base) + gone_already, piece.iov_len - gone_already};
        }
        taken += hand_over(left.data(), count);
        if (taken == total || send_error) return taken;
        if (!await_events(channel->fd(), POLLOUT, deadline)) return taken;
    }
}

void Link::Impl::send_queued() {
    if (channel->holds_unsent() && !send_error) noted(channel->send_held());
    if (compression && !has_output()) compression->note_sent(channel->fd(), 0, false);
    while (!queue.empty() && !send_error) {
        std::array<iovec, SendQueue::kMaxPieces> pieces;
        auto count = queue.pieces(pieces, seen());
        size_t offered = 0;
        for (size_t i = 0; i < count; ++i) offered += pieces[i].iov_len;
        auto taken = hand_over(pieces.data(), count);
        if (send_error) return;
        queue.sent(taken, [this](Bytes frame) {
            if (unseen) unseen->add(std::move(frame));
        });
        if (taken < offered) return;
    }
}

void Link::Impl::watch() {
    if (watching || send_error) return;
    watching = true;
    loop->watch_writable(channel->fd(), [this] { writable(); });
}

void Link::Impl::writable() {
    send_queued();
    if (has_output() && !send_error) return;
    watching = false;
    loop->unwatch_writable(channel->fd());      // ends this handler's closure: nothing of it is used from here on
}

// ---- receiving ----

std::unexpected<Error> Link::Impl::broken(Error why) {
    receive_error = why;
    return std::unexpected(std::move(why));
}

Result<std::optional<Frame>> Link::Impl::counted(const FrameHeader& header, Frame frame) {
    if (unseen && !unseen->seen(header.seen))
        return broken({"the link's peer has received frames that never were sent", EPROTO});
    ++counters.frames_in;
    if (frame.type != FrameType::compressed) return frame;
    auto inner = compression ? compression->unpack(frame.body) : std::nullopt;
    if (!inner) return broken({"the link's peer sends a compressed frame that makes no sense", EPROTO});
    counters.saved_in += inner->body.size() - frame.body.size();
    return Frame{inner->type, frame.id, inner->body};
}

Result<std::optional<Frame>> Link::Impl::parse() {
    auto header = buffer.peek();
    if (!header) return std::nullopt;
    if (auto what = complaint(*header, unseen.has_value())) return broken(std::move(*what));
    auto body = buffer.take(*header);
    if (!body) return std::nullopt;
    return counted(*header, {static_cast<FrameType>(header->type), header->id, *body});
}

// 0: nothing has arrived.
Result<size_t> Link::Impl::received(ssize_t got) {
    if (got > 0) {
        ++counters.receives;
        counters.bytes_in += static_cast<uint64_t>(got);
        return static_cast<size_t>(got);
    }
    if (got == 0) return broken(gone(buffer.unread() ? "the peer closed it within a frame" : "the peer closed it"));
    if (got != -EAGAIN) return broken(gone(std::strerror(static_cast<int>(-got))));
    if (send_error) return broken(*send_error);
    return 0;
}

Result<std::optional<Frame>> Link::Impl::receive() {
    if (receive_error) return std::unexpected(*receive_error);
    auto frame = parse();
    if (!frame || *frame) return frame;
    auto header = buffer.peek();
    auto room = buffer.room(sizeof(FrameHeader) + (header ? header->length : 0));
    if (room.empty()) return broken({"out of memory for a frame of the link", ENOMEM});
    auto got = OMX_VALUE(received(channel->receive(room.data(), room.size())));
    if (got == 0) return std::nullopt;
    buffer.arrived(got);
    return parse();
}

// ---- the class itself ----

Link::Link(std::unique_ptr<Channel> channel, Loop& loop) : impl_(std::make_unique<Impl>(std::move(channel), loop)) {}

Link::~Link() {
    if (impl_->watching) impl_->loop->unwatch_writable(impl_->channel->fd());
}

void Link::lead_each_by(FrameType type, std::function<Bytes()> body) { leaders_.emplace_back(type, std::move(body)); }

void Link::lead(std::optional<Together>& together) {
    if (leading_) return;
    leading_ = true;
    for (auto& [type, make_body] : leaders_) {
        auto body = make_body();
        if (body.empty()) continue;
        if (!together) together.emplace(*this);
        give(type, 0, body);
    }
    leading_ = false;
}

void Link::send(FrameType type, uint64_t id, View body, Priority priority, View body_tail) {
    std::optional<Together> together;
    lead(together);
    bool may_compress = priority != Priority::urgent && impl_->compression && !impl_->over();
    if (auto packed = may_compress ? impl_->compression->pack(type, body, body_tail) : View(); !packed.empty()) {
        impl_->counters.saved_out += body.size() + body_tail.size() - packed.size();
        type = FrameType::compressed, body = packed, body_tail = {};
    }
    size_t length = body.size() + body_tail.size();
    OMX_CHECK(length <= kMaxFrameBytes, fmt::format("sending a {} frame of {} bytes", name(type), length));
    FrameHeader header{static_cast<uint32_t>(length), static_cast<uint16_t>(type), impl_->seen(), id};
    if (length <= kSmallBytes) {
        std::array<std::byte, sizeof header + kSmallBytes> whole;
        auto end = std::ranges::copy(std::as_bytes(std::span(&header, 1)), whole.begin()).out;
        end = std::ranges::copy(body, end).out;
        std::ranges::copy(body_tail, end);
        iovec piece{whole.data(), sizeof header + length};
        impl_->send({&piece, 1}, piece.iov_len, priority);
    } else {
        iovec pieces[] = {{&header, sizeof header},
                          {const_cast<std::byte*>(body.data()), body.size()},
                          {const_cast<std::byte*>(body_tail.data()), body_tail.size()}};
        // What moves with a process is much, and the process stands still meanwhile.
        bool waits = type == FrameType::pages || (priority != Priority::bulk && length >= kBigFrameBytes);
        impl_->send(pieces, sizeof header + length, priority, waits);
    }
    if (!leading_ && scratch_.capacity() > kKeepScratchBytes) scratch_ = {};        // else the frame behind it is in there
}

void Link::give(FrameType type, uint64_t id, Bytes& body) {
    std::optional<Together> together;
    lead(together);
    auto& link = *impl_;
    bool at_once = !link.held && link.queue.empty() && !link.send_error;
    if (!link.unseen || !at_once || body.size() < kBigFrameBytes) return send(type, id, View(body));
    OMX_CHECK(body.size() <= kMaxFrameBytes, fmt::format("sending a {} frame of {} bytes", name(type), body.size()));
    ++link.counters.frames_out;
    FrameHeader header{static_cast<uint32_t>(body.size()), static_cast<uint16_t>(type), link.seen(), id};
    iovec pieces[] = {{&header, sizeof header}, {body.data(), body.size()}};
    size_t total = sizeof header + body.size(), taken = link.hand_over_big(pieces, total);
    if (taken == total) return link.unseen->take_over(header, body);
    link.queue.push(pieces, taken, true);
    link.watch();
}

Link::Together::Together(Link& link) : link_(link) { link_.impl_->held++; }

Link::Together::~Together() {
    if (--link_.impl_->held > 0) return;
    link_.impl_->send_queued();
    if (!link_.impl_->queue.empty()) link_.impl_->watch();
}

Result<std::optional<Frame>> Link::receive() {
    if (impl_->unseen && impl_->much_is_unsaid()) send(FrameType::seen, 0, View());
    return impl_->receive();
}

Result<Frame> Link::receive_wait(int timeout_ms) {
    auto deadline = Clock::now() + std::chrono::milliseconds(timeout_ms);
    for (;;) {
        auto frame = OMX_VALUE(receive());
        if (frame) return *frame;
        bool sending = impl_->has_output();
        if (!await_events(fd(), sending ? POLLIN | POLLOUT : POLLIN, deadline))
            return late(fmt::format("no answer over the link within {} ms", timeout_ms));
        if (sending) impl_->send_queued();
    }
}

Status Link::flush(int timeout_ms) {
    auto deadline = Clock::now() + std::chrono::milliseconds(timeout_ms);
    for (;;) {
        impl_->send_queued();
        if (impl_->send_error) return std::unexpected(*impl_->send_error);
        if (!impl_->has_output()) return {};
        if (!await_events(fd(), POLLOUT, deadline))
            return late(fmt::format("{} bytes wait for the link after {} ms", queued_bytes(), timeout_ms));
    }
}

bool Link::has_buffered_frame() const {
    if (impl_->receive_error) return false;
    auto header = impl_->buffer.peek();
    bool whole = header && impl_->buffer.unread() >= sizeof *header + header->length;
    return whole || (header && complaint(*header, impl_->unseen.has_value()));
}

void Link::allow_compression() { impl_->compression.emplace(); }

void Link::keep_unseen() { impl_->unseen.emplace(); }

Status Link::resume(std::unique_ptr<Channel> channel, uint64_t frames_there, View greeting) {
    auto& link = *impl_;
    if (!link.unseen || !link.unseen->seen_exactly(frames_there))
        return std::unexpected(Error{fmt::format("the peer can't have received {} frames", frames_there), EPROTO});
    if (std::exchange(link.watching, false)) link.loop->unwatch_writable(link.channel->fd());
    link.channel = std::move(channel);
    link.send_error.reset();
    link.receive_error.reset();
    link.buffer.clear();
    iovec first{const_cast<std::byte*>(greeting.data()), greeting.size()};
    if (!greeting.empty()) link.hand_over(&first, 1);          // a new socket has room for it
    link.queue.again(link.unseen->take());
    if (link.held) return {};
    link.send_queued();
    if (!link.queue.empty()) link.watch();
    return {};
}

size_t Link::kept_bytes() const { return queued_bytes() + (impl_->unseen ? impl_->unseen->bytes() : 0); }

size_t Link::queued_bytes() const { return impl_->queue.bytes(); }
int Link::fd() const { return impl_->channel->fd(); }
const LinkKey* Link::key() const { return impl_->channel->key(); }
const LinkCounters& Link::counters() const { return impl_->counters; }

}  // namespace omx
