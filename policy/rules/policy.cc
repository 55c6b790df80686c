#include "policy/rules/policy.h"

#include <fmt/core.h>

namespace omx {

std::string PolicySetting::origin() const { return fmt::format("{}, line {}", file, line); }

const PolicySetting* PolicySection::find(std::string_view key) const {
    const PolicySetting* last = nullptr;
    for (const auto& setting : settings)
        if (setting.key == key) last = &setting;
    return last;
}

uint64_t PolicySection::number(std::string_view key, uint64_t otherwise) const {
    const auto* setting = find(key);
    return setting ? setting->number : otherwise;
}

std::vector<std::string> PolicySection::words(std::string_view key) const {
    const auto* setting = find(key);
    return setting ? setting->words : std::vector<std::string>();
}

void PolicyFile::append(const PolicyFile& other, const std::string& path) {
    auto copy = [&](const PolicySection& from, PolicySection& to) {
        for (const auto& setting : from.settings) to.settings.emplace_back(setting).file = printable(path);
    };
    copy(other.top, top);
    copy(other.node, node);
    for (const auto& rule : other.programs) copy(rule, programs.emplace_back());
}

}  // namespace omx
