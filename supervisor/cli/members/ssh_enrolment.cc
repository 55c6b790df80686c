#include "supervisor/cli/members/ssh_enrolment.h"

#include <iostream>
#include <sstream>

#include "protocol/cluster/daemon_socket.h"
#include "protocol/cluster/machine_directory.h"
#include "protocol/security/hex.h"
#include "remote/daemon/main/session.h"
#include "remote/daemon/main/ssh_node.h"
#include "supervisor/cli/members/enrolment.h"
#include "supervisor/cli/service/installed_program.h"
#include "supervisor/cli/service/node_drain.h"
#include "supervisor/cli/service/node_restart.h"
#include "supervisor/cli/service/system_setup.h"

namespace omx {

namespace {

constexpr std::string_view kStay = "stay";

// What the two ends say to each other, in this order. The last line is kStay, or else the far end undoes its work.
struct Invite {
    PublicKey inviter{};
    std::string machine;
    bool needs_sandbox = false;
};
struct Application {
    PublicKey new_key{};
    std::string name;
    std::vector<Admission> present;  // Its admission, if it has one.
};
struct Welcome {
    PublicKey cluster{};
    Admission admission;
    std::vector<Revocation> revocations;
    uint16_t port = 0;
    AddOptions::Restart restart = AddOptions::Restart::never;
};
struct Settled {
    std::string address, runs;
};

// The addresses of the ssh client and of this machine, as sshd has seen them. Both are empty if it has seen none.
std::pair<std::string, std::string> ssh_hosts() {
    const char* connection = std::getenv("SSH_CONNECTION");
    std::string client, unused, server;
    std::istringstream(connection ? connection : "") >> client >> unused >> server;
    if (server.empty() || server == "UNKNOWN") return {};
    return {client, server};
}

std::string address_of_own_node(const std::string& host) {
    auto nodes = nodes_of_cluster(own_daemon_socket_name());
    auto address = nodes && !nodes->empty() ? Address::parse(nodes->front().address) : fail("");
    if (!address) return "";
    if (address->host == "::" || address->host == "0.0.0.0") address->host = host;
    return address->host.empty() ? "" : address->text();
}

// The far end. It owns what has to be undone.
class Applicant {
public:
    explicit Applicant(ServiceKind service) : service_(service) {}

    Status run() {
        auto invite = OMX_VALUE(hear<Invite>());
        if (auto sandbox = invite.needs_sandbox ? try_sandbox({}) : Status(); !sandbox)
            return fail("it can run no guest: " + sandbox.error().what);
        OMX_TRY(choose_keys(invite));
        auto key = OMX_VALUE(SigningKey::generate());
        OMX_TRY(apply(key.public_key()));
        auto welcome = hear<Welcome>();
        auto settled = welcome ? settle(key, *welcome) : std::unexpected(welcome.error());
        std::string verdict;
        bool stays = settled && say_to_tunnel(to_hex(*settled)) && std::getline(std::cin, verdict) && verdict == kStay;
        if (!stays && is_new_ && !store_.has_cluster_key())
            std::ignore = stop_node_service(service_), std::ignore = store_.remove_all();
        return settled ? Status() : std::unexpected(settled.error());
    }

private:
    template <class Message>
    static Result<Message> hear() {
        std::string line;
        auto message = std::getline(std::cin, line) ? from_hex<Message>(line) : std::nullopt;
        return message ? Result<Message>(*message) : fail("the connection has ended");
    }

    Status choose_keys(const Invite& invite) {
        store_ = OMX_VALUE(open_keys(service_, IfAbsent::create));
        if (!store_.is_member())
            return node_is_running() ? fail("a node without keys runs there; stop it first") : Status();
        auto present = OMX_VALUE(store_.identity());
        bool is_inviters = present.admission.member == invite.inviter;
        separates_ = service_ == ServiceKind::personal && invite.machine != machine_name() &&
                     (is_inviters || has_another_machines_key(store_));
        if (separates_)
            store_ = KeyStore(own_machine_directory());
        else
            present_.push_back(present.admission);
        return {};
    }

    [[nodiscard]] Status apply(const PublicKey& key) const {
        return say_to_tunnel(to_hex(Application{key, node_name({}), present_})) ? Status()
                                                                                : fail("the connection has ended");
    }

    Result<Settled> settle(const SigningKey& key, const Welcome& welcome) {
        auto [client, server] = ssh_hosts();
        auto options = separates_ ? std::vector<std::string>() : present_node_options(service_);
        if (welcome.admission.member == key.public_key()) {
            // The unit of a key that is shared belongs to the other machine.
            OMX_TRY(separates_ ? stop_node() : stop_node_service(service_));
            is_new_ = true;
            OMX_TRY(store_.save_identity({key, welcome.cluster, welcome.admission}));
        }
        OMX_TRY(store_.add_revocations(welcome.revocations));
        if (!client.empty()) OMX_TRY(store_.add_address(Address{.host = client, .port = welcome.port}.text()));
        auto runs = OMX_VALUE(run_node(welcome.restart, options));
        return Settled{address_of_own_node(server), runs};
    }

    [[nodiscard]] Result<std::string> run_node(AddOptions::Restart restart,
                                               const std::vector<std::string>& options) const {
        using enum AddOptions::Restart;
        auto pid = daemon_pid(own_daemon_socket_name());
        if (!pid) return start_node_service(service_, options);
        if (restart == never || (restart == if_different && runs_this_program(*pid))) return "already";
        return restart_node_service(service_, tell_progress_by_ssh);
    }

    ServiceKind service_;
    KeyStore store_{""};
    std::vector<Admission> present_;
    bool separates_ = false, is_new_ = false;
};

template <class Answer>
Result<Answer> next_answer(SshSession& ssh, const SshLogin& login, const OnProgress& on_progress) {
    auto line = OMX_VALUE(next_ssh_answer(ssh, login, on_progress));
    auto answer = from_hex<Answer>(line);
    if (!answer) return fail("its answer makes no sense");
    return *answer;
}

// A member keeps its key.
Result<Admission> admission_for(const KeyStore& store, const Application& application, const Welcome& welcome,
                                const AddOptions& options) {
    for (const auto& present : application.present) {
        if (!present.is_from(welcome.cluster))
            return fail("it is in another cluster; run `omxsup cluster leave` there first");
        if (is_revoked(welcome.revocations, present.member) ||
            options.member.value_or(present.member) != present.member)
            continue;
        if (present.role == options.role.value_or(present.role)) return present;
        return fail(
            fmt::format("it has another role; run `omxsup cluster remove {}` first", fingerprint(present.member)));
    }
    if (options.member) return fail("that account does not have the member's key");
    return store.admit(application.new_key, {options.role.value_or(MemberRole::node)}, application.name,
                       std::time(nullptr));
}

Result<AddedMachine> see_it_settle(SshSession& ssh, SshLogin login, const Welcome& welcome, bool is_new,
                                   const AddOptions& options) {
    OMX_TRY(ssh.send_line(to_hex(welcome), login));
    login.prompts = true;  // Its guests may need any time to go home.
    auto settled = OMX_VALUE(next_answer<Settled>(ssh, login, options.on_progress));
    AddedMachine added{welcome.admission, settled.address, settled.runs, is_new};
    OMX_TRY(options.check(added));
    OMX_TRY(ssh.send_line(std::string(kStay), login));
    return added;
}

}  // namespace

Result<AddedMachine> add_over_ssh(const KeyStore& store, const std::string& place, const AddOptions& options) {
    auto own = store.identity();
    auto revocations = OMX_VALUE(own ? store.revocations() : std::unexpected(own.error()));
    SshSession ssh;
    auto logged_in = OMX_VALUE(log_in_by_ssh(ssh, place, kSshAdmit, options.service, options.may_prompt));
    const auto& login = logged_in;
    OMX_TRY(
        ssh.send_line(to_hex(Invite{own->admission.member, machine_name(), options.role == MemberRole::node}), login));
    auto application = next_answer<Application>(ssh, login, options.on_progress);
    Welcome welcome{own->cluster, {}, revocations, options.port, options.restart};
    auto admission = OMX_VALUE(application ? admission_for(store, *application, welcome, options)
                                           : std::unexpected(application.error()));
    welcome.admission = admission;
    bool is_new = admission.member == application->new_key;
    auto added = see_it_settle(ssh, login, welcome, is_new, options);
    // The far end needs a moment to undo its work.
    ssh.end(std::chrono::seconds(added ? 1 : 30));
    if (!added && is_new) std::ignore = store.forget_member(admission.member);
    if (!added && added.error().code == kGuestsRemain) return added;
    if (!added) return std::unexpected(Error{added.error().what, kNodeFailed});
    if (Address::parse(added->address)) OMX_TRY(store.add_address(added->address));
    OMX_TRY(store.save_login(admission.member, place));
    return added;
}

int ssh_admit_main(std::string_view service) {
    return serve_ssh_dialogue(service, [](ServiceKind kind) { return Applicant(kind).run(); });
}

}  // namespace omx
