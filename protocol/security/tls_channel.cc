#include "protocol/security/tls_channel.h"

#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/socket.h>

#include <algorithm>

namespace omx {

namespace {

constexpr size_t kRecordBytes = 16 << 10;
// For each system call. A stranger's handshake gets the small buffer.
constexpr size_t kBatchBytes = 128 << 10, kHandshakeBytes = 4 << 10;
// Far below the limit of AES-GCM for one key (RFC 8446, 5.5).
constexpr uint32_t kRecordsPerKey = 1 << 16;
constexpr std::string_view kSecretLabel = "EXPORTER-omxsup-job-secret-1", kBindingLabel = "EXPORTER-omxsup-voucher-1";

std::optional<std::string> refusal_in(View bytes) {
    Reader in(bytes);
    auto header = in.get<FrameHeader>();
    if (header.type != static_cast<uint16_t>(FrameType::refuse) || header.length != in.left()) return std::nullopt;
    auto refusal = decode<Refuse>(in.raw(in.left()));
    return refusal ? std::optional(printable(refusal->reason)) : std::nullopt;
}

}  // namespace

// OpenSSL reads and writes the channel's buffers, never the socket.
struct TlsChannel::Callbacks {
    static TlsChannel& of(BIO* bio) { return *static_cast<TlsChannel*>(BIO_get_data(bio)); }
    static TlsChannel& of(SSL* ssl) { return of(SSL_get_rbio(ssl)); }

    static int read(BIO* bio, char* to, size_t size, size_t* done) {
        auto& unread = of(bio).unread_;
        BIO_clear_retry_flags(bio);
        *done = std::min(size, unread.size());
        if (*done == 0) return BIO_set_retry_read(bio), 0;
        std::memcpy(to, unread.data(), *done);
        unread = unread.subspan(*done);
        return 1;
    }

    static int write(BIO* bio, const char* from, size_t size, size_t* done) {
        Writer(of(bio).outgoing_).raw(from, size);
        *done = size;
        return 1;
    }

    static BIO_METHOD* method() {
        static BIO_METHOD* const made = [] {
            auto* method = BIO_meth_new(BIO_TYPE_SOURCE_SINK | BIO_get_new_index(), "omxsup");
            OMX_CHECK(method, "setting up TLS");
            BIO_meth_set_read_ex(method, read);
            BIO_meth_set_write_ex(method, write);
            BIO_meth_set_ctrl(method, [](BIO*, int command, long, void*) -> long { return command == BIO_CTRL_FLUSH; });
            return method;
        }();
        return made;
    }

    static SSL_SESSION* session_with_secret(SSL* ssl) {
        constexpr unsigned char kAes128GcmSha256[] = {0x13, 0x01};  // Only its hash counts, which both ciphers share.
        const auto* key = of(ssl).key();
        auto* session = SSL_SESSION_new();
        if (key && session && SSL_SESSION_set1_master_key(session, key->secret.data(), key->secret.size()) &&
            SSL_SESSION_set_cipher(session, SSL_CIPHER_find(ssl, kAes128GcmSha256)) &&
            SSL_SESSION_set_protocol_version(session, TLS1_3_VERSION))
            return session;
        SSL_SESSION_free(session);
        return nullptr;
    }

    static int offer_secret(SSL* ssl, const EVP_MD*, const unsigned char** label, size_t* size, SSL_SESSION** session) {
        *label = reinterpret_cast<const unsigned char*>(&of(ssl).label_), *size = sizeof(uint64_t);
        *session = session_with_secret(ssl);
        return *session != nullptr;
    }

    static int find_secret(SSL* ssl, const unsigned char* label, size_t size, SSL_SESSION** session) {
        bool is_ours = size == sizeof(uint64_t) && std::memcmp(label, &of(ssl).label_, size) == 0;
        *session = is_ours ? session_with_secret(ssl) : nullptr;
        return *session != nullptr;
    }
};

TlsChannel::~TlsChannel() { SSL_free(ssl_); }

Status TlsChannel::start(const TlsContext& context, TlsSide side) {
    fcntl(fd(), F_SETFL, fcntl(fd(), F_GETFL) | O_NONBLOCK);
    ssl_ = SSL_new(context.native());
    auto* bio = ssl_ ? BIO_new(Callbacks::method()) : nullptr;
    if (!bio) return fail_openssl("can't set up TLS");
    BIO_set_data(bio, this);
    BIO_set_init(bio, 1);
    SSL_set_bio(ssl_, bio, bio);
    side == TlsSide::client ? SSL_set_connect_state(ssl_) : SSL_set_accept_state(ssl_);
    return {};
}

TlsChannel::Made TlsChannel::with_key(UniqueFd socket, const TlsContext& context, TlsSide side,
                                      std::string_view purpose) {
    std::unique_ptr<TlsChannel> channel(new TlsChannel(std::move(socket)));
    OMX_TRY(channel->start(context, side));
    auto list = static_cast<char>(purpose.size()) + std::string(purpose);
    if (side == TlsSide::client &&
        SSL_set_alpn_protos(channel->ssl_, reinterpret_cast<const unsigned char*>(list.data()),
                            static_cast<unsigned>(list.size())) != 0)
        return fail_openssl("can't set up TLS");
    return channel;
}

TlsChannel::Made TlsChannel::with_secret(UniqueFd socket, const LinkKey& key, TlsSide side, uint64_t label,
                                         unsigned patience_s) {
    static const auto context = TlsContext::with_shared_secret();
    if (!context) return std::unexpected(context.error());
    prepare_link_socket(socket.get(), patience_s);
    std::unique_ptr<TlsChannel> channel(new TlsChannel(std::move(socket)));
    OMX_TRY(channel->start(*context, side));
    channel->key_ = key, channel->label_ = label;
    // No authority is trusted, so a server that shows a certificate instead of knowing the secret is refused.
    if (side == TlsSide::client) SSL_set_verify(channel->ssl_, SSL_VERIFY_PEER, nullptr);
    SSL_set_psk_use_session_callback(channel->ssl_, Callbacks::offer_secret);
    SSL_set_psk_find_session_callback(channel->ssl_, Callbacks::find_secret);
    return channel;
}

// ---- handshake ----

Result<bool> TlsChannel::shake_hands() {
    auto got = peek_ciphertext();
    if (got == 0) return std::unexpected(Error{"the peer closed the connection during the TLS handshake", ECONNRESET});
    if (got < 0 && got != -EAGAIN) return fail_errno("the TLS handshake failed", static_cast<int>(-got));
    if (auto reason = refusal_in(unread_)) return std::unexpected(Error{*reason, kRefusedInPlain});
    ERR_clear_error();
    int result = SSL_do_handshake(ssl_);
    bool has_failed = result != 1 && SSL_get_error(ssl_, result) != SSL_ERROR_WANT_READ;
    // A new socket has room for a handshake's messages.
    auto sent = send_held();
    if (has_failed) return fail_openssl("the TLS handshake failed", EPROTO);
    if (sent < 0) return fail_errno("the TLS handshake failed", static_cast<int>(-sent));
    if (result == 1 && key_ && !SSL_session_reused(ssl_)) return fail("the peer does not know the job's secret");
    consume_ciphertext();
    return result == 1;
}

Status TlsChannel::shake_hands_until(Deadline deadline) {
    for (;;) {
        const bool is_done = OMX_VALUE(shake_hands());
        if (is_done) return {};
        if (!await_input(deadline))
            return std::unexpected(Error{"the peer did not finish the TLS handshake in time", ETIMEDOUT});
    }
}

Result<TlsPeer> TlsChannel::peer() const {
    return TlsPeer::of(SSL_is_init_finished(ssl_) ? SSL_get0_peer_certificate(ssl_) : nullptr);
}

std::string_view TlsChannel::purpose() const {
    const unsigned char* name = nullptr;
    unsigned size = 0;
    SSL_get0_alpn_selected(ssl_, &name, &size);
    return {reinterpret_cast<const char*>(name), size};
}

Result<Secret> TlsChannel::export_secret(Export what) const {
    auto label = what == Export::job_secret ? kSecretLabel : kBindingLabel;
    Secret secret{};
    if (SSL_export_keying_material(ssl_, secret.data(), secret.size(), label.data(), label.size(), nullptr, 0, 0) != 1)
        return fail_openssl("can't derive the job's secret");
    return secret;
}

// ---- receiving ----

ssize_t TlsChannel::peek_ciphertext() {
    incoming_.resize(key_ && SSL_is_init_finished(ssl_) ? kBatchBytes : kHandshakeBytes);
    // A plain refusal may follow the gate's one line at once, and must stay in the socket for the next channel.
    if (!key_ && SSL_is_init_finished(ssl_) && !SSL_is_server(ssl_)) incoming_.resize(1);
    auto got = recv(fd(), incoming_.data(), incoming_.size(), MSG_PEEK | MSG_DONTWAIT);
    if (got < 0) return errno == EINTR ? -EAGAIN : -errno;
    peeked_ = static_cast<size_t>(got);
    unread_ = View(incoming_).first(peeked_);
    return got;
}

bool TlsChannel::may_go_on(int result) {
    if (result == 1) return true;
    if (SSL_get_error(ssl_, result) != SSL_ERROR_WANT_READ) receive_error_ = EBADMSG, ERR_clear_error();
    return false;
}

// An error counts as input, so that the caller comes back to hear of it.
void TlsChannel::consume_ciphertext() {
    char next = 0;
    size_t size = 0;
    holds_input_ = receive_error_ || (SSL_is_init_finished(ssl_) && may_go_on(SSL_peek_ex(ssl_, &next, 1, &size)));
    holds_input_ |= receive_error_ != 0;
    size_t kept = std::min<size_t>(peeked_, holds_input_);
    // TCP drops the bytes without a copy. Any other socket writes the same bytes to the same place again.
    if (peeked_ > kept) recv(fd(), incoming_.data(), peeked_ - kept, MSG_TRUNC | MSG_DONTWAIT);
    peeked_ = kept;
}

ssize_t TlsChannel::receive(void* buffer, size_t size) {
    if (receive_error_) return -receive_error_;
    if (auto got = holds_input_ ? 1 : peek_ciphertext(); got <= 0) return got;
    size_t total = 0;
    for (size_t more = 0;
         total < size && may_go_on(SSL_read_ex(ssl_, static_cast<std::byte*>(buffer) + total, size - total, &more));)
        total += more;
    consume_ciphertext();
    if (total > 0) return static_cast<ssize_t>(total);
    return receive_error_ ? -receive_error_ : -EAGAIN;
}

// ---- sending ----

ssize_t TlsChannel::send_held() {
    while (!send_error_ && holds_unsent()) {
        auto put = ::send(fd(), outgoing_.data() + sent_, outgoing_.size() - sent_, MSG_NOSIGNAL | MSG_DONTWAIT);
        if (put < 0 && errno == EAGAIN) return -EAGAIN;
        if (put < 0 && errno != EINTR) send_error_ = errno;
        sent_ += static_cast<size_t>(std::max<ssize_t>(put, 0));
    }
    outgoing_.clear(), sent_ = 0;
    return -send_error_;
}

void TlsChannel::encrypt(View record) {
    if (record.empty() || send_error_) return;
    if (++records_ % kRecordsPerKey == 0) SSL_key_update(ssl_, SSL_KEY_UPDATE_NOT_REQUESTED);
    size_t done = 0;
    if (SSL_write_ex(ssl_, record.data(), record.size(), &done) != 1) send_error_ = EPIPE, ERR_clear_error();
}

// What it reports as taken is encrypted, and cannot be changed or overtaken any more. If the socket fails meanwhile,
// the peer may have received a part. So the bytes count as taken, and the next call reports the error.
ssize_t TlsChannel::send(const iovec* pieces, int count) {
    if (auto held = send_held(); held < 0) return held;
    size_t taken = 0;
    bool has_room = true;
    for (const auto& piece : std::span(pieces, static_cast<size_t>(count))) {
        View rest(static_cast<const std::byte*>(piece.iov_base), piece.iov_len);
        while (has_room && !rest.empty()) {
            // Small pieces share a record.
            auto part = rest.first(std::min(rest.size(), kRecordBytes - gathered_.size()));
            if (part.size() == kRecordBytes)
                encrypt(part);
            else
                Writer(gathered_).raw(part.data(), part.size());
            if (gathered_.size() == kRecordBytes) encrypt(gathered_), gathered_.clear();
            rest = rest.subspan(part.size()), taken += part.size();
            if (outgoing_.size() >= kBatchBytes) has_room = send_held() == 0;
        }
    }
    encrypt(gathered_), gathered_.clear();
    send_held();
    return static_cast<ssize_t>(taken);
}

}  // namespace omx
