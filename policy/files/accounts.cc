#include "policy/files/accounts.h"

#include <charconv>
#include <limits>
#include <sstream>

#include "loader/os/cpu_usage.h"

namespace omx {
namespace {

std::optional<uint32_t> parse_id(const std::string& digits) {
    constexpr auto kNoId = std::numeric_limits<uint32_t>::max();
    uint32_t id = 0;
    auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), id);
    if (error != std::errc() || end != digits.data() + digits.size() || id == kNoId) return std::nullopt;
    return id;
}

}  // namespace

Accounts::Accounts(const std::string& text) {
    std::istringstream lines(text);
    for (std::string line; std::getline(lines, line);) {
        std::istringstream fields(line);
        std::string name, password, digits;
        for (auto* field : {&name, &password, &digits}) std::getline(fields, *field, ':');
        if (auto id = parse_id(digits)) {
            ids_.emplace(name, *id);
            names_.emplace(*id, name);
        }
    }
}

Accounts Accounts::users() { return Accounts(read_proc_file("/etc/passwd")); }
Accounts Accounts::groups() { return Accounts(read_proc_file("/etc/group")); }

std::optional<uint32_t> Accounts::id_of(const std::string& name) const {
    if (auto id = parse_id(name)) return id;
    auto known = ids_.find(name);
    return known == ids_.end() ? std::nullopt : std::optional(known->second);
}

std::vector<std::string> Accounts::names() const {
    std::vector<std::string> all;
    all.reserve(ids_.size());
    for (const auto& [name, id] : ids_) all.push_back(name);
    return all;
}

std::string Accounts::name_of(uint32_t id) const {
    auto known = names_.find(id);
    return known == names_.end() ? std::to_string(id) : known->second;
}

}  // namespace omx
