#include "supervisor/cli/members/enrolment.h"

#include <algorithm>

#include "protocol/base/child_process.h"
#include "protocol/base/stderr.h"
#include "protocol/base/words.h"
#include "protocol/cluster/machine_directory.h"
#include "protocol/security/admin_request.h"
#include "remote/daemon/main/session.h"
#include "supervisor/links/node/greeting.h"

namespace omx {

namespace {

std::string own_name(const std::string& given) { return node_name({.name = given}); }

Status show_token(const KeyStore& store, const std::string& member, const JoinToken& token, const std::string& name) {
    auto address = OMX_VALUE(Address::parse(member));
    auto socket = OMX_VALUE(connect_to(address, kConnectMs));
    auto numbers = peer_address(socket.get()).value_or(member);
    // Written first, so that a directory that cannot be written does not cost the token.
    OMX_TRY(store.add_revocations({}));
    auto identity = join_by_token(std::move(socket), token, own_name(name));
    if (!identity) return fail(fmt::format("node {} {}", member, identity.error().what));
    OMX_TRY(store.save_identity(*identity));
    if (auto wanted = as_member_name(own_name(name)); identity->admission.name != wanted)
        print_to_stderr("omxsup: this machine is admitted as {}, because {} is taken or the token fixes the name\n",
                        identity->admission.name, wanted);
    return store.add_address(numbers);
}

// Members drop a removed machine's gossip, so it may not know. It starts as it is if nobody answers.
bool is_removed(const KeyStore& store, const MemberIdentity& own, const std::vector<std::string>& members,
                const JoinToken& token) {
    constexpr int kAskMs = 2000;
    if (is_revoked(store.revocations().value_or(std::vector<Revocation>()), own.admission.member)) return true;
    return std::ranges::any_of(members, [&](auto& member) {
        auto address = Address::parse(member);
        auto socket = address ? connect_to(*address, kAskMs) : std::unexpected(address.error());
        return socket && says_we_are_removed(std::move(*socket), own, token.issuer);
    });
}

Status join_here(const KeyStore& store, const std::vector<std::string>& members, const std::string& text,
                 const std::string& name, const std::vector<std::string>& options) {
    auto token = JoinToken::parse(text);
    if (!token) return fail("--token: " + token.error().what);
    bool was_member = store.is_member();
    if (was_member) {
        auto own = OMX_VALUE(store.identity());
        if (own.cluster != token->cluster)
            return fail("this machine is in another cluster; run `omxsup cluster leave` first");
        // So the same command line starts the node again.
        if (!is_removed(store, own, members, *token)) return {};
    }
    Status joined = fail("--token needs --join with the machine that issued it");
    for (const auto& member : members)
        if (joined = show_token(store, member, *token, name); joined) return store.save_node_options(options);
    if (was_member) return fail("this machine has been removed from its cluster, and " + joined.error().what);
    if (!store.has_cluster_key()) std::ignore = store.remove_all();
    return joined;
}

}  // namespace

Result<Admission> found_cluster(const KeyStore& store, const std::string& name) {
    // An earlier attempt may have got as far as the cluster key.
    auto cluster = OMX_VALUE(store.has_cluster_key() ? store.cluster_key() : SigningKey::generate());
    auto own = OMX_VALUE(SigningKey::generate());
    if (!store.has_cluster_key()) OMX_TRY(store.save_cluster_key(cluster));
    auto admission = Admission::make(cluster, own.public_key(), MemberRole::node, own_name(name));
    OMX_TRY(store.save_identity({own, cluster.public_key(), admission}));
    return admission;
}

Status join_with_token(const KeyStore& store, const std::vector<std::string>& members, const std::string& token,
                       const std::string& name, const std::vector<std::string>& options) {
    const auto answer = OMX_VALUE(ask_child([&] { return to_hex(join_here(store, members, token, name, options)); }));
    return from_hex<Status>(answer.text).value_or(fail("the process that was to join has died"));
}

bool has_another_machines_key(const KeyStore& store) {
    std::error_code ignored;
    if (store.directory() != user_config_directory() || !is_on_network_file_system(store.directory()) ||
        std::filesystem::exists(store.directory() / kMachineFile, ignored))
        return false;
    auto own = store.identity();
    return own && lower_case(own->admission.name) != as_member_name(machine_name());
}

}  // namespace omx
