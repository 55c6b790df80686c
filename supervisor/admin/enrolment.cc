#include "supervisor/admin/enrolment.h"

#include <fcntl.h>
#include <sys/wait.h>

#include <csignal>
#include <iostream>
#include <sstream>

#include "protocol/base/stderr.h"
#include "protocol/security/handshakes.h"
#include "protocol/security/hex.h"
#include "protocol/transport/default_port.h"
#include "remote/daemon/session.h"
#include "remote/daemon/ssh_node.h"
#include "supervisor/admin/node_service.h"
#include "supervisor/admin/system_setup.h"
#include "supervisor/session/greeting.h"
#include "supervisor/ssh/ssh_command.h"
#include "supervisor/ssh/ssh_session.h"

namespace omx {

namespace {

constexpr std::string_view kSystem = "system";

// What the two ends of `cluster add` say to each other, in this order.
struct Application {
    PublicKey new_key{};
    std::string name;
    std::vector<Admission> present;  // Its admission, if it has one.
    OMX_FIELDS(new_key, name, present)
};
struct Welcome {
    PublicKey cluster{};
    Admission admission;
    std::vector<Revocation> revocations;
    uint16_t port = 0;
    bool restarts = false;
    OMX_FIELDS(cluster, admission, revocations, port, restarts)
};
struct Settled {
    std::string address, runs;
    OMX_FIELDS(address, runs)
};

std::string own_name(const std::string& given) { return node_name({.name = given}); }

template <class Answer>
Result<Answer> next_answer(SshSession& ssh, const SshLogin& login) {
    auto line = ssh.next_answer(login);
    if (!line) return std::unexpected(line.error());
    auto answer = from_hex<Answer>(*line);
    if (!answer) return fail("its answer makes no sense");
    return *answer;
}

// A member keeps its key. That is also so for a machine that shares this one's home directory.
Result<Admission> admission_for(const KeyStore& store, const Application& application, const PublicKey& cluster,
                                std::span<const Revocation> revocations, MemberRole role) {
    for (const auto& present : application.present) {
        if (!present.is_from(cluster)) return fail("it is in another cluster; run `omxsup cluster leave` there first");
        if (is_revoked(revocations, present.member)) continue;
        if (present.role == role) return present;
        return fail(
            fmt::format("it has another role; run `omxsup cluster remove {}` first", fingerprint(present.member)));
    }
    return store.admit(application.new_key, {role}, application.name, std::time(nullptr));
}

// The addresses of the ssh client and of this machine, as sshd has seen them. Both are empty if it has seen none.
std::pair<std::string, std::string> ssh_addresses(uint16_t client_port) {
    const char* connection = std::getenv("SSH_CONNECTION");
    std::string client, unused, server;
    std::istringstream(connection ? connection : "") >> client >> unused >> server;
    if (server.empty() || server == "UNKNOWN") return {};
    return {Address{.host = client, .port = client_port}.text(), Address{.host = server, .port = kDefaultPort}.text()};
}

Result<Settled> settle(ServiceKind service) {
    auto opened = service == ServiceKind::system ? open_system_keys(IfAbsent::create) : KeyStore::of_user();
    if (!opened) return std::unexpected(opened.error());
    const auto& store = *opened;
    auto key = SigningKey::generate();
    if (!key) return std::unexpected(key.error());
    Application application{key->public_key(), own_name(""), {}};
    if (store.is_member()) {
        auto present = store.identity();
        if (!present) return std::unexpected(present.error());
        application.present.push_back(present->admission);
    } else if (node_is_running()) {
        return fail("a node without keys runs there; stop it first");
    }
    std::string line;
    if (!say_to_tunnel(to_hex(application)) || !std::getline(std::cin, line)) return fail("the connection has ended");
    auto welcome = from_hex<Welcome>(line);
    if (!welcome) return fail("the admission makes no sense");
    bool is_new = welcome->admission.member == key->public_key();
    if (is_new || welcome->restarts) OMX_TRY(stop_node_service(service));
    if (is_new) OMX_TRY(store.save_identity({*key, welcome->cluster, welcome->admission}));
    OMX_TRY(store.add_revocations(welcome->revocations));
    auto [home, own] = ssh_addresses(welcome->port);
    if (!home.empty()) OMX_TRY(store.add_address(home));
    auto runs = node_is_running() ? "already" : start_node_service(service, {});
    if (!runs) return std::unexpected(runs.error());
    return Settled{own, *runs};
}

Status show_token(const KeyStore& store, const std::string& member, const JoinToken& token, const std::string& name) {
    auto address = Address::parse(member);
    auto socket = address ? connect_to(*address, kConnectMs) : std::unexpected(address.error());
    if (!socket) return std::unexpected(socket.error());
    auto numbers = peer_address(socket->get()).value_or(member);
    // Written first, so that a directory that cannot be written does not cost the token.
    OMX_TRY(store.add_revocations({}));
    auto identity = join_by_token(std::move(*socket), token, own_name(name));
    if (!identity) return fail(fmt::format("node {} {}", member, identity.error().what));
    OMX_TRY(store.save_identity(*identity));
    if (auto wanted = as_member_name(own_name(name)); identity->admission.name != wanted)
        print_to_stderr("omxsup: this machine is admitted as {}, because {} is taken or the token fixes the name\n",
                        identity->admission.name, wanted);
    return store.add_address(numbers);
}

Status join_here(const KeyStore& store, const std::vector<std::string>& members, const std::string& text,
                 const std::string& name) {
    auto token = JoinToken::parse(text);
    if (!token) return fail("--token: " + token.error().what);
    // So the same command line starts the node again.
    if (store.is_member()) {
        auto own = store.identity();
        if (!own) return std::unexpected(own.error());
        if (own->cluster == token->cluster) return {};
        return fail("this machine is in another cluster; run `omxsup cluster leave` first");
    }
    Status joined = fail("--token needs --join with the machine that issued it");
    for (const auto& member : members)
        if (joined = show_token(store, member, *token, name); joined) break;
    return joined;
}

}  // namespace

Result<Admission> found_cluster(const KeyStore& store, const std::string& name) {
    // An earlier attempt may have got as far as the cluster key.
    auto cluster = store.has_cluster_key() ? store.cluster_key() : SigningKey::generate();
    auto own = cluster ? SigningKey::generate() : std::unexpected(cluster.error());
    if (!own) return std::unexpected(own.error());
    if (!store.has_cluster_key()) OMX_TRY(store.save_cluster_key(*cluster));
    auto admission = Admission::make(*cluster, own->public_key(), MemberRole::node, own_name(name));
    OMX_TRY(store.save_identity({*own, cluster->public_key(), admission}));
    return admission;
}

Result<AddedMachine> add_over_ssh(const KeyStore& store, const std::string& place, const AddOptions& options) {
    auto cluster = store.cluster_key();
    auto revocations = cluster ? store.revocations() : std::unexpected(cluster.error());
    auto command = revocations ? ssh_command(place, {kPatienceSeconds, true}) : std::unexpected(revocations.error());
    if (!command) return std::unexpected(command.error());
    SshLogin login{kSshAdmit, options.service == ServiceKind::system ? kSystem : "personal", -1,
                   isatty(STDERR_FILENO) ? STDERR_FILENO : -1, has_terminal()};
    SshSession ssh;
    OMX_TRY(ssh.start(*command));
    OMX_TRY(ssh.log_in(login));
    auto application = next_answer<Application>(ssh, login);
    auto admission = application ? admission_for(store, *application, cluster->public_key(), *revocations, options.role)
                                 : std::unexpected(application.error());
    if (!admission) return std::unexpected(admission.error());
    OMX_TRY(ssh.send_line(
        to_hex(Welcome{cluster->public_key(), *admission, *revocations, options.port, options.restarts}), login));
    login.prompts |= options.restarts;  // Its guests may need any time to go home.
    auto settled = next_answer<Settled>(ssh, login);
    if (!settled) return std::unexpected(settled.error());
    if (Address::parse(settled->address)) OMX_TRY(store.add_address(settled->address));
    ssh.end(std::chrono::seconds(1));
    return AddedMachine{*admission, settled->address, settled->runs, application->name};
}

int ssh_admit_main(std::string_view service) {
    if (!say_to_tunnel(kSshReady)) return 1;
    auto settled = settle(service == kSystem ? ServiceKind::system : ServiceKind::personal);
    return say_to_tunnel(settled ? to_hex(*settled) : std::string(kSshFailed) + settled.error().what) && settled ? 0
                                                                                                                 : 1;
}

Status join_with_token(const KeyStore& store, const std::vector<std::string>& members, const std::string& token,
                       const std::string& name) {
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) return fail_errno("pipe");
    UniqueFd reader(ends[0]), writer(ends[1]);
    pid_t child = fork();
    if (child < 0) return fail_errno("can't make another process");
    if (child == 0) {
        auto joined = join_here(store, members, token, name);
        auto word = joined ? std::string(1, kGateAccepts) : kGateRefuses + joined.error().what;
        _exit(write(writer.get(), word.data(), word.size()) < 0);
    }
    writer.reset();
    std::array<char, 4096> word{};
    auto got = read(reader.get(), word.data(), word.size());
    waitpid(child, nullptr, 0);
    if (got <= 0) return fail("the process that was to join has died");
    return word[0] == kGateAccepts ? Status() : fail(std::string(word.data() + 1, static_cast<size_t>(got - 1)));
}

}  // namespace omx
