#include "supervisor/cli/run/member_address.h"

#include <set>

#include "protocol/base/stderr.h"
#include "protocol/base/text.h"
#include "protocol/base/words.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/security/key_store.h"
#include "protocol/transport/hosts.h"
#include "protocol/transport/udp_address.h"

namespace omx {
namespace {

// Empty unless exactly one address fits.
template <class Row>
std::string only_address(const std::vector<Row>& rows, auto fits) {
    std::set<std::string> addresses;
    for (const auto& row : rows)
        if (fits(row)) addresses.insert(row.address);
    return addresses.size() == 1 ? reachable_from_here(*addresses.begin()) : "";
}

// Another user's node may have the default port there.
std::string address_on_host(const std::string& host, const std::vector<MemberRow>& members) {
    auto port_of = [](const MemberRow& row) { return Address::parse(row.address).value_or(Address()).port; };
    if (std::ranges::all_of(members, [&](auto& row) { return port_of(row) == kDefaultPort; })) return "";
    auto endpoints = endpoints_of(host, kDefaultPort).value_or(std::vector<Endpoint>());
    return only_address(members, [&](auto& row) {
        return std::ranges::any_of(endpoints, [&](auto& endpoint) {
            auto there = UdpAddress::of(endpoint);
            there.port = port_of(row);
            return there.text() == row.address;
        });
    });
}

std::string address_of_alias(const std::string& alias, const std::vector<MemberRow>& members) {
    if (members.empty()) return "";
    auto added = KeyStore::of_administrator().members_added_as(alias);
    return only_address(members, [&](auto& row) { return added.contains(row.key); });
}

// They include members that this machine's node has not heard from since it started.
std::set<std::string> stored_member_names() {
    return KeyStore::of_administrator().names_of_members().value_or(std::set<std::string>());
}

std::vector<std::string> known_node_names() {
    std::vector names(std::from_range, stored_member_names());
    for (const auto& node : nodes_of_cluster().value_or(std::vector<NodeRow>())) names.push_back(lower_case(node.name));
    return names;
}

}  // namespace

std::string address_of_place(const std::string& place) {
    auto usual = with_default_port(place);
    if (usual == place) return place;
    static const auto members = members_of_cluster();
    auto is_named = [&](auto& row) { return lower_case(row.name) == lower_case(place); };
    auto found = only_address(members, is_named);
    if (found.empty()) found = only_address(nodes_of_cluster().value_or(std::vector<NodeRow>()), is_named);
    if (found.empty()) found = address_of_alias(place, members);
    if (auto address = Address::parse(usual); found.empty() && address) found = address_on_host(address->host, members);
    return found.empty() ? usual : found;
}

Result<std::string> checked_address_of(const std::string& place, std::vector<std::string> other_words) {
    auto address = address_of_place(place);
    if (address == place || address != with_default_port(place)) return address;
    auto names = known_node_names();
    bool is_member = std::ranges::contains(names, lower_case(place)) ||
                     !KeyStore::of_administrator().members_added_as(place).empty();
    names.append_range(other_words);
    auto suggestion = did_you_mean(place, names);
    if ((!is_member && suggestion.empty()) || endpoints_of(place, 0)) return address;
    if (!is_member)
        return fail(fmt::format("no node or host is called '{}'{}", printable(place), printable(suggestion)));
    return fail(fmt::format("this machine's node has not heard from {}; {}", printable(place), kHowToStartMembers));
}

void warn_if_stopped(const std::string& name) {
    for (const auto& node : nodes_of_cluster().value_or(std::vector<NodeRow>()))
        if (node.unusable == kNodeHasStopped && lower_case(node.name) == lower_case(name))
            print_to_stderr("omxsup: node {} is stopped; {}\n", printable(name), kHowToStartMembers);
}

void warn_if_misspelt(const std::string& place) {
    if (place.find_first_of("*?[") != std::string::npos) return;
    if (auto address = checked_address_of(place); !address) print_to_stderr("omxsup: {}\n", address.error().what);
}

bool names_this_machine(const std::string& place) {
    auto nodes = nodes_of_cluster().value_or(std::vector<NodeRow>());
    auto others = std::erase_if(nodes, [&](auto& node) { return lower_case(node.name) != lower_case(place); });
    auto members = members_of_cluster();  // This machine comes first. Nodes with one key are one machine.
    // Two nodes may call themselves the same, but their names as members differ.
    bool is_own_member = !members.empty() && lower_case(members.front().name) == lower_case(place);
    if (place.empty() || !(nodes.size() == 1 ? nodes.front().is_home : is_own_member)) return false;
    return members.empty() ? others > 0 : members.size() > 1 || stored_member_names().size() > 1;
}

std::string node_name_for(const std::string& word) {
    auto address = address_of_alias(word, members_of_cluster());
    if (address.empty()) return word;
    auto nodes = nodes_of_cluster().value_or(std::vector<NodeRow>());
    if (std::ranges::any_of(nodes, [&](auto& node) { return lower_case(node.name) == lower_case(word); })) return word;
    auto node = std::ranges::find(nodes, address, &NodeRow::address);
    return node == nodes.end() ? word : node->name;
}

}  // namespace omx
