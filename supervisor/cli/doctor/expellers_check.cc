#include "supervisor/cli/doctor/expellers_check.h"

#include <algorithm>
#include <filesystem>

#include "policy/files/accounts.h"
#include "protocol/base/text.h"
#include "protocol/base/words.h"

namespace omx {
namespace {

bool may_name_a_user(const std::string& word) {
    static const auto users = Accounts::users();
    if (auto uid = parse_number<uint32_t>(word)) return users.name_of(*uid) != word;
    return word.find_first_of("*?[") != std::string::npos || users.id_of(word);
}

// Any other file that is checked may be a draft of the administrator's.
bool is_users_policy(const std::string& path) {
    std::error_code missing;
    return std::filesystem::equivalent(path, user_policy_path(), missing);
}

}  // namespace

ExpellersFindings check_expellers(const LoadedPolicy& loaded) {
    ExpellersFindings found;
    for (const auto* layer : loaded.policy.layers()) {
        const auto* setting = layer->node.find("expellers");
        if (!setting) continue;
        auto place = fmt::format("{}, column {}: ", setting->origin(), setting->column);
        if (layer == &loaded.policy.user && is_users_policy(loaded.user_path)) {
            auto& lines = std::ranges::any_of(setting->words, may_name_a_user) ? found.problems : found.warnings;
            lines.push_back(place +
                            "expellers counts only in the administrator's policy; move it to /etc/omxsup/policy.toml");
            continue;
        }
        for (const auto& word : setting->words)
            if (!may_name_a_user(word))
                found.warnings.push_back(fmt::format(R"({}"{}" is no user of this machine)", place, printable(word)));
    }
    return found;
}

}  // namespace omx
