// A link's connection under TLS 1.3. It owns the socket, OpenSSL's state and the ciphertext that has not left yet.
//
// The socket stays readable as long as the channel holds anything to receive: it peeks, and leaves the last byte there
// until then. So an event loop treats it like a plain channel.
#pragma once
#include "protocol/base/waiting.h"
#include "protocol/security/tls_context.h"
#include "protocol/transport/link.h"

struct ssl_st;

namespace omx {

// The code of a handshake's error if a daemon has answered with a `refuse` frame. Its reason is the error's text.
constexpr int kRefusedInPlain = ECONNABORTED;

enum class TlsSide { client, server };

class TlsChannel final : public Channel {
public:
    using Made = Result<std::unique_ptr<TlsChannel>>;

    // `purpose` counts only for a client.
    static Made with_key(UniqueFd, const TlsContext&, TlsSide, std::string_view purpose = {});
    // The handshake succeeds only if both ends have the same secret and the same `label`.
    static Made with_secret(UniqueFd, const LinkKey&, TlsSide, uint64_t label, unsigned patience_s);
    ~TlsChannel() override;
    TlsChannel(const TlsChannel&) = delete;
    TlsChannel& operator=(const TlsChannel&) = delete;

    // Never waits. False: call it again when the socket is readable.
    Result<bool> shake_hands();
    Status shake_hands_until(Deadline);
    // False once the deadline has passed, even if the peer keeps sending.
    [[nodiscard]] bool await_input(Deadline deadline) const {
        return !has_passed(deadline) && await_events(fd(), POLLIN, deadline);
    }

    // After a handshake with keys.
    [[nodiscard]] Result<TlsPeer> peer() const;
    [[nodiscard]] std::string_view purpose() const;
    enum class Export { job_secret, voucher_binding };
    [[nodiscard]] Result<Secret> export_secret(Export = Export::job_secret) const;
    // Ends TLS without a word. Neither end may have anything under way.
    UniqueFd release() { return std::move(socket_); }

    ssize_t send(const iovec*, int count) override;
    ssize_t receive(void* buffer, size_t size) override;
    [[nodiscard]] int fd() const override { return socket_.get(); }
    [[nodiscard]] bool holds_unsent() const override { return sent_ < outgoing_.size(); }
    ssize_t send_held() override;
    [[nodiscard]] const LinkKey* key() const override { return key_ ? &*key_ : nullptr; }

private:
    struct Callbacks;
    explicit TlsChannel(UniqueFd socket) : socket_(std::move(socket)) {}
    Status start(const TlsContext&, TlsSide);
    ssize_t peek_ciphertext();
    void consume_ciphertext();
    bool may_go_on(int result);
    void encrypt(View);

    UniqueFd socket_;
    ssl_st* ssl_ = nullptr;
    std::optional<LinkKey> key_;
    uint64_t label_ = 0;
    Bytes incoming_, outgoing_, gathered_;
    View unread_;        // The part of incoming_ that OpenSSL has not taken.
    size_t peeked_ = 0;  // Bytes that have been seen but are still in the socket.
    size_t sent_ = 0;    // Of outgoing_.
    bool holds_input_ = false;
    uint32_t records_ = 0;
    int send_error_ = 0, receive_error_ = 0;
};

}  // namespace omx
