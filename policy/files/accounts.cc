#include "policy/files/accounts.h"

#include <limits>

#include "loader/os/cpu_usage.h"
#include "policy/files/name_service.h"
#include "protocol/base/words.h"

namespace omx {
namespace {

std::optional<uint32_t> parse_id(const std::string& digits) {
    constexpr auto kNoId = std::numeric_limits<uint32_t>::max();
    const auto id = parse_number<uint32_t>(digits);
    return id == kNoId ? std::nullopt : id;
}

}  // namespace

Accounts::Accounts(const std::string& text, std::string database) : database_(std::move(database)) {
    for (const auto& line : split(text)) {
        const auto fields = split(line, ':');
        const auto id = fields.size() > 2 ? parse_id(fields[2]) : std::nullopt;
        if (!id) continue;
        ids_.emplace(fields[0], *id);
        names_.emplace(*id, fields[0]);
    }
}

Accounts Accounts::users() { return Accounts(read_proc_file("/etc/passwd"), "passwd"); }
Accounts Accounts::groups() { return Accounts(read_proc_file("/etc/group"), "group"); }

Accounts Accounts::looked_up(const std::string& key) const {
    return Accounts(database_.empty() ? "" : look_up_account(database_, key));
}

std::optional<uint32_t> Accounts::id_of(const std::string& name) const {
    if (auto id = parse_id(name)) return id;
    if (auto known = ids_.find(name); known != ids_.end()) return known->second;
    // getent would take a number that is out of range for another id.
    if (name.find_first_not_of("0123456789+- \t") == std::string::npos) return std::nullopt;
    auto found = looked_up(name).ids_;
    return found.empty() ? std::nullopt : std::optional(found.begin()->second);
}

std::vector<std::string> Accounts::names() const {
    std::vector<std::string> all;
    all.reserve(ids_.size());
    for (const auto& [name, id] : ids_) all.push_back(name);
    return all;
}

std::string Accounts::name_of(uint32_t id) const {
    if (auto known = names_.find(id); known != names_.end()) return known->second;
    auto found = looked_up(std::to_string(id)).names_;
    return found.contains(id) ? found.at(id) : std::to_string(id);
}

}  // namespace omx
