#include "remote/daemon/gate/gate.h"

#include <algorithm>
#include <csignal>

#include "protocol/base/descriptor_io.h"
#include "protocol/cluster/system_service.h"
#include "protocol/security/handshakes.h"
#include "protocol/security/hex.h"
#include "protocol/transport/descriptor_message.h"
#include "remote/base/node_log.h"
#include "remote/daemon/gate/admin_desk.h"
#include "remote/daemon/gate/voucher_desk.h"
#include "remote/daemon/gate/waiting_connections.h"
#include "remote/daemon/helpers/file_helper.h"

namespace omx {

namespace {

using Clock = std::chrono::steady_clock;

constexpr unsigned kMaxLogLinesPerSecond = 10;
constexpr size_t kMaxWaitingApplicants = 128;

struct Applicant {
    PublicKey key{};
    JoinRequest request;
};

Result<Admission> admit_applicant(const KeyStore& store, const Applicant& applicant) {
    auto now_s = std::time(nullptr);
    auto invited = OMX_VALUE(store.redeem_token(applicant.request.token, now_s));
    return store.admit(applicant.key, invited, applicant.request.name, now_s);
}

class Gate {
public:
    Gate(Loop& loop, UniqueFd daemon, KeyStore store, MemberIdentity own, TlsContext context)
        : loop_(loop),
          daemon_(std::move(daemon)),
          store_(std::move(store)),
          keys_(store_),
          own_(std::move(own)),
          context_(std::move(context)) {}

    void leave_files_to_others(KeyReading first) {
        keys_.go_by(std::move(first));
        std::signal(SIGCHLD, SIG_IGN);
        admitter_.emplace(loop_, [this](View request) {
            return to_bytes(admit_applicant(store_, from_bytes<Applicant>(request).value_or(Applicant{})));
        });
    }

    // `users` is valid for a system service.
    int run(UniqueFd users) {
        std::optional<VoucherDesk> desk;
        if (users) desk.emplace(loop_, std::move(users), keys_, own_);
        loop_.watch_readable(daemon_.get(), [this] { on_connection(); });
        while (!is_over_)
            if (!loop_.run_once()) return 1;
        return 0;
    }

private:
    struct Caller {
        std::unique_ptr<TlsChannel> channel;
        bool has_shaken_hands = false;
        std::string request;
    };

    void on_connection() {
        auto message = receive_message(daemon_.get());
        is_over_ = !message;
        if (message && message->data[0] == kLongMessage) return on_reading(*message);
        if (!message || message->descriptors.empty()) return;
        const int socket = message->descriptors[0].get();
        auto channel = TlsChannel::with_key(std::move(message->descriptors[0]), context_, TlsSide::server);
        if (channel) callers_.add(socket, {std::move(*channel)}, origin_of(socket));
    }

    // A gate that has missed a revocation must not go on. The daemon starts another one.
    void on_reading(const DescriptorMessage& message) {
        auto text = text_of_long_message(message);
        auto reading = text ? from_bytes<KeyReading>(*text) : std::nullopt;
        if (reading) return keys_.go_by(std::move(*reading));
        keys_.go_by({.revocations_status = fail("the gate has missed a reading of the key files")});
        is_over_ = true;
    }

    void on_readable(int socket, Caller& caller) {
        auto& channel = *caller.channel;
        if (!caller.has_shaken_hands) {
            auto done = channel.shake_hands();
            if (!done) return void(callers_.take(socket));
            caller.has_shaken_hands = *done;
            bool sends_request = std::ranges::count(std::array{kForJoin, kForUser, kForAdmin}, channel.purpose());
            if (*done && !sends_request) admit_job(*callers_.take(socket).channel, {});
            return;
        }
        auto whole = receive_line(channel, caller.request);
        if (whole && !*whole) return;
        auto [gone, has_shaken_hands, request] = callers_.take(socket);
        if (!whole) return;
        if (gone->purpose() != kForAdmin)
            return gone->purpose() == kForUser ? admit_job(*gone, request) : admit_member(std::move(gone), request);
        if (auto taken = take_order(*gone, request); !taken) refuse(*gone, "an order", taken.error().what);
    }

    Status take_order(TlsChannel& channel, std::string_view line) const {
        auto request = from_hex<AdminRequest>(line);
        auto peer = channel.peer();
        auto binding = channel.export_secret(TlsChannel::Export::voucher_binding);
        auto revocations = keys_.revocations();
        if (!request || !peer || !binding) return fail("the request makes no sense");
        if (!revocations) return fail("it can't read its list of removed members");
        if (is_revoked(*revocations, peer->key)) return fail(std::string(kCallerIsRemoved));
        auto admission = peer->admitted_by(own_.cluster, *revocations);
        if (!admission) return fail("the caller " + admission.error().what);
        if (request->order.verb == AdminOrder::kCheckMembership) return send_line(channel, {&kGateAccepts, 1});
        if (!request->is_from(own_.cluster, *binding))
            return fail("only the holder of the cluster key may give orders");
        if (request->order.verb != "status" && request->order.verb != AdminOrder::kGuests)
            node_log(fmt::format("{} orders {}", admission->name, request->order.verb));
        return start_admin_order(channel, request->order);
    }

    // A valid voucher proves the machine's key as a handshake with that key would.
    static Result<TlsPeer> machine_of(TlsChannel& channel, const std::optional<Voucher>& voucher) {
        if (channel.purpose() == kForJob) return channel.peer();
        auto binding = channel.export_secret(TlsChannel::Export::voucher_binding);
        if (!voucher || !binding || !voucher->is_for(*binding)) return fail("has no valid voucher");
        return TlsPeer{voucher->machine.member, voucher->machine};
    }

    Result<JobOwner> check_job(TlsChannel& channel, const std::optional<Voucher>& voucher) const {
        auto revocations = keys_.revocations();
        if (!revocations) return node_log(revocations.error().what), fail("it can't read its list of removed members");
        auto peer = machine_of(channel, voucher);
        auto admission = peer ? peer->admitted_by(own_.cluster, *revocations) : std::unexpected(peer.error());
        if (!admission) return fail("the caller " + admission.error().what);
        if (own_.admission.role != MemberRole::node) return fail("it is admitted only to submit jobs");
        if (!voucher) return JobOwner{.member = admission->member, .name = admission->name};
        node_log(fmt::format("{} vouches for its user {}", admission->name, voucher->uid));
        return JobOwner{admission->member, voucher->uid, admission->name};
    }

    void admit_job(TlsChannel& channel, std::string_view voucher) {
        auto owner = check_job(channel, from_hex<Voucher>(voucher));
        auto secret = owner ? channel.export_secret() : std::unexpected(owner.error());
        auto pipe = secret ? make_pipe() : std::unexpected(secret.error());
        if (!pipe) return refuse(channel, "a job", pipe.error().what);
        auto& [reader, writer] = *pipe;
        LinkKey key{*secret, owner->member};
        if (write(writer.get(), &key, sizeof key) != sizeof key || !send_line(channel, {&kGateAccepts, 1})) return;
        std::ignore = send_message(daemon_.get(), to_bytes(*owner), std::array{channel.fd(), reader.get()});
    }

    void admit_member(const std::shared_ptr<TlsChannel>& channel, std::string_view line) {
        auto request = from_hex<JoinRequest>(line);
        auto peer = channel->peer();
        if (!request || !peer) return refuse(*channel, "a machine", "the request makes no sense");
        Applicant applicant{peer->key, *request};
        if (!admitter_) return answer_applicant(*channel, admit_applicant(store_, applicant));
        if (admitter_->unanswered() >= kMaxWaitingApplicants)
            return refuse(*channel, "a machine", "too many machines wait for its file server; try again later");
        admitter_->ask(to_bytes(applicant), [this, channel](const Result<Bytes>& answer) {
            if (!answer) return refuse(*channel, "a machine", answer.error().what);
            auto admission = from_bytes<Result<Admission>>(*answer);
            answer_applicant(*channel, admission.value_or(fail("it can't use its key files")));
        });
    }

    void answer_applicant(TlsChannel& channel, const Result<Admission>& admission) {
        if (!admission) return refuse(channel, "a machine", admission.error().what);
        node_log(fmt::format("admitted {} with key {}", admission->name, fingerprint(admission->member)));
        std::ignore = send_line(channel, kGateAccepts + to_hex(*admission));
    }

    void refuse(TlsChannel& channel, std::string_view what, const std::string& why) {
        if (auto now = Clock::now(); now >= log_second_ends_)
            log_second_ends_ = now + std::chrono::seconds(1), log_lines_ = 0;
        if (log_lines_++ < kMaxLogLinesPerSecond)
            node_log(fmt::format("refused {} from {}: {}", what, peer_address(channel.fd()).value_or("?"), why));
        std::ignore = send_line(channel, kGateRefuses + why);
    }

    Loop& loop_;
    UniqueFd daemon_;
    KeyStore store_;
    KeyView keys_;
    std::optional<FileHelper> admitter_;  // If the key files are served.
    MemberIdentity own_;
    TlsContext context_;
    WaitingConnections<Caller> callers_{loop_, kMaxHandshakes, kHandshakePatience,
                                        std::bind_front(&Gate::on_readable, this)};
    Clock::time_point log_second_ends_;
    unsigned log_lines_ = 0;
    bool is_over_ = false;
};

}  // namespace

int run_gate(UniqueFd daemon, const PublicKey& gossip_key, bool keys_are_served) {
    auto store = KeyStore::of_user();
    auto own = store.identity();
    auto reading = keys_are_served ? std::optional(KeyReading::of(store)) : std::nullopt;
    auto context = own ? TlsContext::with_key(own->key, &own->admission) : std::unexpected(own.error());
    // Epoll forgets a closed socket at once, so that a dropped caller costs no descriptor.
    auto loop = context ? Loop::make(LoopKind::epoll) : std::unexpected(context.error());
    auto users = !loop                 ? std::unexpected(loop.error())
                 : is_system_service() ? listen_for_voucher_requests()
                                       : UniqueFd();
    auto greeting = users ? Result<GateGreeting>(GateGreeting{own->cluster, GossipCredential::make(*own, gossip_key)})
                          : fail(users.error().what.substr(0, 500));
    if (!send_message(daemon.get(), to_bytes(greeting)) || !users) return 1;
    Gate gate(**loop, std::move(daemon), store, *own, *context);
    if (reading) gate.leave_files_to_others(std::move(*reading));
    return gate.run(std::move(*users));
}

}  // namespace omx
