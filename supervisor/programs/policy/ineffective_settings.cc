#include "supervisor/programs/policy/ineffective_settings.h"

#include <fnmatch.h>

#include <algorithm>
#include <filesystem>

#include "loader/os/local_files.h"
#include "policy/files/home_paths.h"
#include "policy/files/policy_files.h"
#include "protocol/base/stderr.h"
#include "protocol/base/text.h"
#include "supervisor/base/os/unnamed_file.h"

namespace omx {
namespace {

Status check_checkpoint_directory(const std::string& directory) {
    OMX_TRY(with_home(directory));
    // A supervisor's working directory is the root.
    if (!is_local_path("/" + directory))
        return fail(fmt::format(
            "{} is on a file server, so checkpoints go to /var/tmp; name a directory on a local disk", directory));
    if (create_without_name(std::filesystem::path("/") / directory)) return {};
    if (!directory.starts_with('/'))
        return fail(fmt::format("no checkpoint can be stored in {}; write a path that begins with / or ~/", directory));
    return fail(fail_errno("no checkpoint can be stored in " + directory).error().what +
                "; name a directory that exists and that you may write to");
}

// What `pattern` would have to be, if its part before the first wildcard leads through a link.
std::string with_links_resolved(const std::string& pattern) {
    auto wildcard = pattern.find_first_of("*?[\\");
    auto end = wildcard == std::string::npos ? pattern.size() : pattern.rfind('/', wildcard);
    std::error_code missing;
    auto resolved = std::filesystem::canonical(pattern.substr(0, end), missing);
    return missing ? pattern : resolved.native() + pattern.substr(end);
}

Status check_program_pattern(const std::string& pattern, const std::vector<std::string>& all_of_rule) {
    if (!pattern.contains('/') || std::string_view("*?[\\").contains(pattern.front())) return {};
    OMX_TRY(with_home(pattern));
    if (!pattern.starts_with('/'))
        return fail(fmt::format("{} matches no program; write a name, or a path that begins with / or ~/", pattern));
    auto resolved = with_links_resolved(pattern);
    auto covers = [&](auto& other) { return other == resolved || fnmatch(other.c_str(), resolved.c_str(), 0) == 0; };
    if (std::ranges::any_of(all_of_rule, covers)) return {};
    return fail(fmt::format("{} matches no program, because links are resolved first; write {}", pattern, resolved));
}

}  // namespace

std::vector<std::string> ineffective_settings(const Policy& policy) {
    constexpr std::string_view kDirectory = "checkpoint-directory";
    auto lines = policy_warnings(policy);
    auto note = [&](const PolicySetting& setting, const Status& works) {
        if (works) return;
        lines.push_back(
            fmt::format("{}, column {}: {}", setting.origin(), setting.column, printable(works.error().what)));
    };
    const auto* directory = policy.user.top.find(kDirectory);
    if (!directory) directory = policy.admin.top.find(kDirectory);
    if (directory) note(*directory, check_checkpoint_directory(directory->words.at(0)));
    for (const auto* layer : policy.layers())
        for (const auto& rule : layer->programs)
            if (const auto* match = rule.find("match"))
                for (const auto& pattern : match->words) note(*match, check_program_pattern(pattern, match->words));
    return lines;
}

void warn_of_ineffective_settings(const Policy& policy) {
    for (const auto& line : ineffective_settings(policy)) print_to_stderr("omxsup: {}\n", line);
}

}  // namespace omx
