// A link whose connections break, at any byte: every frame arrives once, in order.
#include "protocol/transport/link.h"
#include "protocol/transport/unseen_frames.h"
#include <algorithm>
#include <doctest/doctest.h>
#include <random>
#include <sys/socket.h>
#include <unistd.h>

using namespace omx;
using Priority = Link::Priority;

namespace {

using Random = std::minstd_rand;

// What frame `number` of one end says, so that the other one can tell whether it is right.
Bytes content(uint64_t number, size_t size) {
    Bytes bytes(sizeof number + size);
    std::memcpy(bytes.data(), &number, sizeof number);
    // The pattern repeats, and a loop over each byte is slow without optimisation.
    constexpr size_t kPeriod = 256;
    auto* pattern = bytes.data() + sizeof number;
    for (size_t i = 0; i < size && i < kPeriod; ++i) pattern[i] = static_cast<std::byte>(number * 31 + i);
    for (size_t done = kPeriod; done < size; done *= 2) std::memcpy(pattern + done, pattern, std::min(done, size - done));
    return bytes;
}

// Takes and gives a few bytes at a time, so that it breaks anywhere.
class Stutterer : public Channel {
public:
    Stutterer(UniqueFd socket, Random& random) : plain_(plain_channel(std::move(socket))), random_(random) {}
    ssize_t send(const iovec* pieces, int) override {
        iovec part{pieces->iov_base, std::min<size_t>(pieces->iov_len, some())};
        return plain_->send(&part, 1);
    }
    ssize_t receive(void* buffer, size_t size) override { return plain_->receive(buffer, std::min(size, some())); }
    int fd() const override { return plain_->fd(); }

private:
    size_t some() { return random_() % 4 ? 1 + random_() % 40 : 100'000; }
    std::unique_ptr<Channel> plain_;
    Random& random_;
};

struct End {
    std::unique_ptr<Link> link;
    uint64_t urgent_sent = 0, bulk_sent = 0, urgent_got = 0, bulk_got = 0;

    void send(Random& random) {
        size_t size = random() % 8 ? random() % 200 : random() % 300'000;
        if (random() % 8 == 0) {
            auto body = content(urgent_sent, size + 100'000);
            return link->give(FrameType::ping, urgent_sent++, body);
        }
        bool urgent = random() % 3;
        auto number = urgent ? urgent_sent++ : bulk_sent++;
        link->send(urgent ? FrameType::ping : FrameType::file_data, number, content(number, size),
                   urgent ? Priority::urgent : Priority::bulk);
    }
    // False: its connection has ended.
    bool receive() {
        for (;;) {
            auto frame = link->receive();
            if (!frame) {
                REQUIRE_MESSAGE(frame.error().code == ECONNRESET, frame.error().what);
                return false;
            }
            if (!*frame) return true;
            if ((*frame)->type == FrameType::seen) continue;
            auto& next = (*frame)->type == FrameType::ping ? urgent_got : bulk_got;
            REQUIRE((*frame)->id == next);
            auto body = (*frame)->body;
            REQUIRE(std::memcmp(body.data(), content(next, body.size() - sizeof next).data(), body.size()) == 0);
            ++next;
        }
    }
};

struct Ends {
    Random random;
    std::unique_ptr<Loop> loop = std::move(*Loop::make(LoopKind::epoll));
    End a, b;

    explicit Ends(unsigned seed) : random(seed) {
        auto [x, y] = connection();
        a.link = std::make_unique<Link>(std::move(x), *loop);
        b.link = std::make_unique<Link>(std::move(y), *loop);
        for (auto end : {&a, &b}) end->link->keep_unseen();
    }
    std::pair<std::unique_ptr<Channel>, std::unique_ptr<Channel>> connection() {
        int ends[2];
        REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0);
        return {std::make_unique<Stutterer>(UniqueFd(ends[0]), random),
                std::make_unique<Stutterer>(UniqueFd(ends[1]), random)};
    }
    // What is under way is lost, and b may not know of it when a begins anew. Who has said what he has received doesn't
    // read on.
    void reconnect() {
        if (random() % 2) shutdown(a.link->fd(), SHUT_RDWR);
        if (random() % 2) a.receive();
        auto a_has = a.link->counters().frames_in;
        for (;;) {
            if (random() % 2) a.send(random);
            if (random() % 2) b.receive();
            if (random() % 2) b.send(random);
            auto [x, y] = connection();
            auto b_has = b.link->counters().frames_in;
            REQUIRE(b.link->resume(std::move(y), a_has));
            if (random() % 4 == 0) continue;                    // that one breaks before a has heard
            REQUIRE(a.link->resume(std::move(x), b_has));
            return;
        }
    }
    void finish() {
        while (a.urgent_got != b.urgent_sent || a.bulk_got != b.bulk_sent || b.urgent_got != a.urgent_sent ||
               b.bulk_got != a.bulk_sent) {
            REQUIRE(loop->run_once(0));
            REQUIRE(a.receive());
            REQUIRE(b.receive());
        }
    }
};

iovec piece(const Bytes& bytes) { return {const_cast<std::byte*>(bytes.data()), bytes.size()}; }

Bytes whole_frame(uint32_t length) {
    Bytes bytes;
    Writer(bytes).put(FrameHeader{length, static_cast<uint16_t>(FrameType::ping), 0, length});
    bytes.resize(bytes.size() + length, std::byte{7});
    return bytes;
}

}  // namespace

TEST_CASE("rejoin: whenever connections break, every frame arrives once and in order") {
    for (unsigned seed = 1; seed <= 20; ++seed) {
        CAPTURE(seed);
        Ends ends(seed);
        for (int step = 0; step < 1500; ++step) {
            auto& end = ends.random() % 2 ? ends.a : ends.b;
            switch (ends.random() % 8) {
                case 0: case 1: case 2: end.send(ends.random); break;
                case 3: case 4: case 5: end.receive(); break;
                case 6: REQUIRE(ends.loop->run_once(0)); break;
                default: if (ends.random() % 8 == 0) ends.reconnect();
            }
        }
        ends.reconnect();
        ends.finish();
    }
}

TEST_CASE("rejoin: who only listens says now and then what it has received") {
    Ends ends(1);
    constexpr uint64_t kFrames = 10'000;
    for (uint64_t i = 0; i < kFrames; ++i) {
        ends.a.link->send(FrameType::ping, i, content(i, 10));
        ++ends.a.urgent_sent;
        REQUIRE(ends.loop->run_once(0));
        REQUIRE(ends.b.receive());
    }
    ends.finish();
    REQUIRE(ends.b.link->flush(1000));
    REQUIRE(ends.a.receive());
    CHECK(ends.b.link->counters().frames_out == kFrames / 4096);
    CHECK(ends.a.link->kept_bytes() < 4096 * (sizeof(FrameHeader) + 10));
}

TEST_CASE("rejoin: numbers that can't be are refused, and nothing has happened") {
    Ends ends(2);
    for (int i = 0; i < 3; ++i) ends.a.send(ends.random);
    auto [x, y] = ends.connection();
    auto refused = ends.a.link->resume(std::move(x), 4);
    REQUIRE_FALSE(refused);
    CHECK(refused.error().code == EPROTO);
    ends.finish();
    ends.b.link->send(FrameType::ping, ends.b.urgent_sent++, content(0, 0));
    ends.finish();                                     // with it a knows that b has three
    auto [z, w] = ends.connection();
    CHECK_FALSE(ends.a.link->resume(std::move(z), 2));
}

TEST_CASE("rejoin: frames that are unseen come back whole") {
    UnseenFrames unseen;
    std::vector<Bytes> frames;
    for (uint32_t length : {0u, 10u, 70'000u, 1u, 5u << 20, 3u}) frames.push_back(whole_frame(length));
    auto add = [&] {
        for (auto& frame : frames) {
            iovec all = piece(frame);
            unseen.add({&all, 1});
        }
    };
    add();
    CHECK(unseen.seen(2));
    CHECK_FALSE(unseen.seen(7));
    CHECK_FALSE(unseen.seen(1));
    auto left = unseen.take();
    CHECK(std::vector<Bytes>(left.begin(), left.end()) == std::vector<Bytes>(frames.begin() + 2, frames.end()));
    CHECK(unseen.take().empty());
    CHECK(unseen.seen(2));
    add();
    CHECK(unseen.seen_exactly(8));
    CHECK(unseen.take().empty());
}
