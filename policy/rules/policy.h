// What policy files say, after each value has been checked against its key (docs/reference/policy.md).
#pragma once
#include "protocol/wire/codec.h"

namespace omx {

struct PolicySetting {
    std::string key;
    std::vector<std::string> words;
    uint64_t number = 0;  // Of a flag, count or size.
    std::string file;
    uint32_t line = 0, column = 0;

    [[nodiscard]] std::string origin() const;
};

struct PolicySection {
    std::vector<PolicySetting> settings;

    // The last one with that key, or null.
    [[nodiscard]] const PolicySetting* find(std::string_view key) const;
    [[nodiscard]] uint64_t number(std::string_view key, uint64_t otherwise = 0) const;
    [[nodiscard]] std::vector<std::string> words(std::string_view key) const;
};

struct PolicyFile {
    PolicySection top, node;
    std::vector<PolicySection> programs;

    // Continues this file with another, which was read from `path`.
    void append(const PolicyFile&, const std::string& path);
};

// Whatever either layer forbids is forbidden.
struct Policy {
    PolicyFile admin, user;
    std::string mistake;  // In a file that may have rules. Nothing may leave home then.

    [[nodiscard]] std::array<const PolicyFile*, 2> layers() const { return {&admin, &user}; }
    [[nodiscard]] bool has_program_rules() const {
        return !admin.programs.empty() || !user.programs.empty() || !mistake.empty();
    }
    [[nodiscard]] bool allows_richer_cpus() const {
        constexpr std::string_view kKey = "allow-richer-cpus";
        return admin.top.number(kKey, 1) && user.top.number(kKey, admin.top.number(kKey));
    }
    [[nodiscard]] bool has_node_rules() const { return !admin.node.settings.empty() || !user.node.settings.empty(); }
};

}  // namespace omx
