// The one ordered, authenticated connection between a supervisor and a worker.
// Frames of priority `urgent` (calls, replies, signals) overtake queued `bulk` frames (file contents), never each
// other. It can go on over another connection when the first one breaks (docs/internals/rejoin.md).
#pragma once
#include "protocol/wire/frames.h"
#include "protocol/event/loop.h"
#include "protocol/base/unique_fd.h"
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <sys/uio.h>

namespace omx {

// HOST:PORT, [V6]:PORT or unix:PATH.
struct Address {
    bool is_unix = false;
    std::string host;     // or the path
    uint16_t port = 0;
    static Result<Address> parse(std::string_view);
    std::string text() const;
    bool loopback() const;      // true for unix sockets too: only this machine can connect
};
// Appends the default port to a HOST or [V6] that has none.
std::string with_default_port(std::string address);
// Both give non-blocking, close-on-exec sockets; their errors name the remedy.
Result<UniqueFd> listen_on(const Address&);
Result<UniqueFd> connect_to(const Address&, int timeout_ms);        // TCP_NODELAY set
// Where a socket is connected to, as numbers: Address::parse takes that.
Result<std::string> peer_address(int socket);
// uid of the process at the other end: SO_PEERCRED for unix sockets; for loopback TCP the peer's socket is looked
// up in /proc/net/tcp{,6}. An error means "not known".
Result<uid_t> peer_uid(int socket);
// Whether a UDP socket is bound to this loopback address, and every such socket is that user's.
bool is_udp_socket_of(uid_t, const std::array<uint8_t, 16>& ip, uint16_t port);

// What the two ends of an encrypted link have agreed on. Each further connection of the link proves that it knows `secret`.
struct LinkKey {
    std::array<uint8_t, 32> secret{};
    std::array<uint8_t, 32> peer{};      // the other member's public key
};

// Bytes in, bytes out, non-blocking: a plain socket, or TLS (protocol/security/tls_channel.h).
class Channel {
public:
    virtual ~Channel() = default;
    // >0 bytes moved, 0 end of stream (receive), -EAGAIN would block, other -errno: broken.
    virtual ssize_t send(const iovec*, int count) = 0;
    virtual ssize_t receive(void* buffer, size_t size) = 0;
    virtual int fd() const = 0;
    // A cipher may keep bytes that it has taken. send_held() returns 0 when they have left, or an error as send() does.
    virtual bool holds_unsent() const { return false; }
    virtual ssize_t send_held() { return 0; }
    virtual const LinkKey* key() const { return nullptr; }
};
// `patience_s`: a peer from whom nothing has come for so long, although it was asked, is gone.
constexpr unsigned kPatienceSeconds = 180;
void prepare_connection(int socket, unsigned patience_s = kPatienceSeconds);       // that, and small frames don't wait
void prepare_link_socket(int socket, unsigned patience_s);                         // that, and little is queued in the kernel
std::unique_ptr<Channel> plain_channel(UniqueFd socket, unsigned patience_s = kPatienceSeconds);
// TCP: an answer takes less than a millisecond.
bool peer_is_near(int socket);
// To such a peer nothing is sent at a pace (BBR does, by timers): between machines that near the pauses and their timers
// take several times as long as the sending. A connection that has begun with BBR keeps the pace whatever it is told
// afterwards (sk_pacing_status), so each begins without: said to a socket before it connects or listens.
void send_unpaced(int socket);
// To any other peer it goes as the network's owner has set it.
void send_as_usual(int socket);

struct Frame {
    FrameType type;
    uint64_t id;
    View body;           // valid until the next receive() of the same link
};

// bytes: what the socket took or gave, headers included. frames_out: accepted by send(); frames_in: given by receive().
// sends, receives: system calls that moved something.
struct LinkCounters {
    uint64_t bytes_out = 0, bytes_in = 0, frames_out = 0, frames_in = 0, sends = 0, receives = 0;
    uint64_t saved_out = 0, saved_in = 0;      // by compression, without which the bytes would be so many more
    LinkCounters& operator+=(const LinkCounters& o) {
        bytes_out += o.bytes_out, bytes_in += o.bytes_in, frames_out += o.frames_out, frames_in += o.frames_in;
        sends += o.sends, receives += o.receives, saved_out += o.saved_out, saved_in += o.saved_in;
        return *this;
    }
};

class Link {
public:
    // `urgent_content` is urgent, and may be compressed because its data is one file's.
    enum class Priority { urgent, bulk, urgent_content };
    Link(std::unique_ptr<Channel>, Loop&);
    ~Link();

    // Queues and tries to send at once; what the socket does not take leaves when it is writable. Never blocks.
    // `body` may be in two pieces to save a copy of big payloads.
    void send(FrameType, uint64_t id, View body, Priority = Priority::urgent, View body_tail = {});
    // Urgent, and a big body that may have to be kept (keep_unseen) isn't copied but taken: another buffer is left in its
    // place.
    void give(FrameType, uint64_t id, Bytes& body);
    template <codec::Record Body> void send(FrameType type, uint64_t id, const Body& body, Priority p = Priority::urgent) {
        scratch_.clear();
        auto tail = put_all_but_tail(scratch_, body);
        send(type, id, View(scratch_), p, tail);
    }
    // Frames that are sent while it lives leave together: by one system call, which wakes the other end once.
    class Together {
    public:
        explicit Together(Link&);
        ~Together();
        Together(const Together&) = delete;
        Together& operator=(const Together&) = delete;

    private:
        Link& link_;
    };
    // Asked ahead of each frame for the body of one that has to be there first: empty, there is none. Several may be added.
    void lead_each_by(FrameType, std::function<Bytes()>);
    // That one goes now, if there is one.
    void send_leader() { std::optional<Together> together; lead(together); }
    // The next whole frame, nullopt if none has arrived yet (one non-blocking receive is tried), or an error: the
    // link is gone (`code` ECONNRESET; after all whole frames) or its bytes make no sense (EPROTO). An error stays,
    // unless resume() ends it.
    // Handle a burst without a receive too many: do { receive() … } while (has_buffered_frame()).
    Result<std::optional<Frame>> receive();
    // As receive(), but waits up to timeout_ms by poll(2): for the handshake only.
    Result<Frame> receive_wait(int timeout_ms);
    bool has_buffered_frame() const;     // receive() will give one without asking the kernel
    size_t queued_bytes() const;         // not yet taken by the socket; bulk senders keep it small
    // Blocks until everything queued is with the kernel, or timeout.
    Status flush(int timeout_ms);
    int fd() const;
    const LinkKey* key() const;          // null: it is plain
    const LinkCounters& counters() const;

    // When both ends have Feature::compression. Each bulk frame must then hold data of one process or one file only.
    void allow_compression();

    // To be said before anything is sent: from now on a frame is kept until the other end has received it, which each
    // header says, so that the link can outlive its connection. While that is broken, frames are queued.
    void keep_unseen();
    // Over another connection, whose other end has received so many of our frames: the rest follows, and goes on from
    // there. It must know our counters().frames_in. An error: it can't have received that many, or has received less than
    // it has already said; nothing has happened. `greeting` leaves ahead of all that.
    Status resume(std::unique_ptr<Channel>, uint64_t frames_there, View greeting = {});
    size_t kept_bytes() const;           // queued ones included
    void swap(Link& other) { std::swap(impl_, other.impl_); }      // while nothing is Together on either

private:
    struct Impl;
    void lead(std::optional<Together>&);
    std::unique_ptr<Impl> impl_;
    Bytes scratch_;
    std::vector<std::pair<FrameType, std::function<Bytes()>>> leaders_;
    bool leading_ = false;
};

}  // namespace omx
