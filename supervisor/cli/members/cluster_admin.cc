#include "supervisor/cli/members/cluster_admin.h"

#include <strings.h>

#include <algorithm>
#include <atomic>
#include <thread>

#include "protocol/base/words.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/security/hex.h"
#include "supervisor/links/node/greeting.h"

namespace omx {

Result<ClusterAdmin> ClusterAdmin::open(const KeyStore& store) {
    auto cluster = OMX_VALUE(store.cluster_key());
    auto own = OMX_VALUE(store.identity());
    auto members = OMX_VALUE(store.members());
    auto revocations = OMX_VALUE(store.revocations());
    ClusterAdmin admin(store, cluster, own);
    std::ranges::copy_if(members, std::back_inserter(admin.members_),
                         [&](auto& member) { return !is_revoked(revocations, member.member); });
    admin.heard_ = members_of_cluster();
    return admin;
}

Result<Admission> ClusterAdmin::find(const std::string& which) const {
    constexpr size_t kFewestDigits = 8;
    auto meant = members_;
    std::erase_if(meant, [&](const Admission& member) {
        return strcasecmp(member.name.c_str(), which.c_str()) != 0 &&
               (which.size() < kFewestDigits ||
                strncasecmp(to_hex(member.member).c_str(), which.c_str(), which.size()) != 0);
    });
    if (meant.empty())
        std::ranges::copy_if(members_, std::back_inserter(meant), [added = store_.members_added_as(which)](auto& each) {
            return added.contains(each.member);
        });
    if (meant.size() == 1) return meant.front();
    std::vector<std::string> names(members_.size());
    std::ranges::transform(members_, names.begin(), [](auto& member) { return lower_case(member.name); });
    if (auto suggestion = did_you_mean(which, names); meant.empty() && !suggestion.empty())
        return fail(fmt::format("no member is called '{}'{}", printable(which), printable(suggestion)));
    return fail(fmt::format("{} called '{}'; give a key from `omxsup cluster list`",
                            meant.empty() ? "no member is" : "several members are", printable(which)));
}

Result<std::vector<Admission>> ClusterAdmin::select(const std::vector<std::string>& names) const {
    auto chosen = names.empty() ? members_ : std::vector<Admission>();
    for (const auto& name : names) {
        auto member = OMX_VALUE(find(name));
        if (!std::ranges::count(chosen, member.member, &Admission::member)) chosen.push_back(member);
    }
    std::ranges::stable_partition(chosen, [this](auto& member) { return is_this_machine(member); });
    return chosen;
}

std::string ClusterAdmin::address_of(const Admission& member) const {
    auto row = std::ranges::find(heard_, member.member, &MemberRow::key);
    return row == heard_.end() ? "" : reachable_from_here(row->address);
}

std::vector<std::string> ClusterAdmin::logins_of(const Admission& member, ServiceKind service) const {
    if (auto login = store_.login_of(member.member); !login.empty()) return {login};
    // A token or release 0.2.0 has admitted it.
    std::string scheme = service == ServiceKind::system ? "ssh://root@" : "ssh://";
    std::vector places{scheme + member.name};
    if (auto address = Address::parse(address_of(member)))
        places.push_back(scheme + (address->host.contains(':') ? "[" + address->host + "]" : address->host));
    return places;
}

bool ClusterAdmin::is_down(const Admission& member) const {
    auto address = Address::parse(address_of(member));
    if (!address) return false;
    auto socket = connect_to(*address, kConnectMs);
    return !socket && socket.error().code == ECONNREFUSED;
}

Status ClusterAdmin::order(const Admission& member, const AdminOrder& order, const OnAdminLine& on_line) const {
    auto address = Address::parse(address_of(member));
    if (!address)
        return fail(fmt::format("{} can't be found, because this machine's node {}; {}", member.name,
                                heard_.empty() ? "does not run" : "has not heard from it", kHowToStartMembers));
    auto socket = connect_to(*address, kConnectMs);
    if (!socket) return fail(fmt::format("{}: {}", member.name, socket.error().what));
    bool is_unknown = false;
    auto relay = [&](char kind, std::string_view line) {
        constexpr std::string_view kMark = "omxsup: ";
        if (kind == kAdminMessage && line.starts_with(kMark)) line.remove_prefix(kMark.size());
        // A node takes any verb that it does not know for one of `ctl`.
        is_unknown |= kind == kAdminMessage && line.ends_with("(see omxsup ctl --help)");
        if (!is_unknown) on_line(kind, line);
    };
    auto status = send_admin_order(std::move(*socket), own_, cluster_, member.member, order, relay);
    if (is_unknown)
        return std::unexpected(Error{
            fmt::format("{0} runs an omxsup that is too old for that; run `omxsup cluster upgrade {0}`", member.name),
            kOrderIsUnknown});
    if (!status)
        return std::unexpected(Error{fmt::format("{} {}", member.name, status.error().what), status.error().code});
    return *status == 0 ? Status() : fail("");
}

void for_each_at_once(size_t count, const std::function<void(size_t)>& work) {
    constexpr size_t kMostThreads = 32;
    std::atomic<size_t> next = 0;
    auto take_all = [&] {
        for (size_t index = 0; (index = next++) < count;) work(index);
    };
    std::vector<std::jthread> helpers;
    try {
        while (helpers.size() + 1 < std::min(count, kMostThreads)) helpers.emplace_back(take_all);
    } catch (const std::system_error&) {  // NOLINT(bugprone-empty-catch): fewer threads do the same work.
    }
    take_all();
}

}  // namespace omx
