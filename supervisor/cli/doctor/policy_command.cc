#include "supervisor/cli/doctor/policy_command.h"

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "policy/files/home_paths.h"
#include "policy/rules/keys.h"
#include "protocol/base/json.h"
#include "protocol/base/stderr.h"
#include "protocol/base/words.h"
#include "protocol/cluster/system_service.h"
#include "remote/daemon/admin/node_config.h"
#include "remote/daemon/main/start_conditions.h"
#include "supervisor/cli/doctor/expellers_check.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/programs/policy/ineffective_settings.h"
#include "supervisor/programs/policy/landlock.h"

namespace omx {
namespace {

namespace fs = std::filesystem;

// Its text is also valid as TOML.
Json value_of(const PolicySetting& setting) {
    auto kind = find_policy_key(setting.key)->kind;
    if (kind == ValueKind::flag) return setting.number != 0;
    if (kind <= ValueKind::size) return setting.number;
    return kind < ValueKind::groups ? Json(setting.words.at(0)) : Json::array(setting.words, std::identity());
}

Json json_of_setting(const PolicySetting* setting) {
    return Json::object(
        {{"key", setting->key}, {"value", value_of(*setting)}, {"file", setting->file}, {"line", setting->line}});
}

void print_setting(const PolicySetting& setting) {
    fmt::print("{:<40}  # {}\n", fmt::format("{} = {}", setting.key, value_of(setting).line()), setting.origin());
}

Json json_of_section(const PolicySection& section) {
    return Json::array(section.settings, [](auto& setting) { return json_of_setting(&setting); });
}

Json json_of_layer(const PolicyFile& layer) {
    return Json::object({{"top", json_of_section(layer.top)},
                         {"program", Json::array(layer.programs, json_of_section)},
                         {"node", json_of_section(layer.node)}});
}

void print_layer(const PolicyFile& layer, std::string title) {
    auto print = [&](const PolicySection& section, std::string_view header) {
        if (section.settings.empty()) return;
        fmt::print("{}{}", std::exchange(title, ""), header);
        for (const auto& setting : section.settings) print_setting(setting);
        fmt::print("\n");
    };
    print(layer.top, "");
    for (const auto& rule : layer.programs) print(rule, "[[program]]\n");
    print(layer.node, "[node]\n");
}

void say_if_none(const LoadedPolicy& loaded) {
    if (loaded.files.empty())
        fmt::print("There is no policy file. Yours would be {}.\n", printable(user_policy_path()));
}

void show(const LoadedPolicy& loaded, bool as_json) {
    const auto& policy = loaded.policy;
    if (as_json) {
        auto json =
            Json::object({{"administrator", json_of_layer(policy.admin)}, {"user", json_of_layer(policy.user)}});
        return fmt::print("{}", json.lines());
    }
    say_if_none(loaded);
    print_layer(policy.admin, "# The administrator's policy, which yours can only narrow.\n");
    print_layer(policy.user, "# Your policy.\n");
}

int check(const LoadedPolicy& loaded) {
    auto problems = problems_of(loaded);
    for (const auto& line : problems) print_to_stderr("omxsup: {}\n", line);
    if (!problems.empty()) return 1;
    for (const auto& line : check_expellers(loaded).warnings) print_to_stderr("omxsup: {}\n", line);
    say_if_none(loaded);
    for (const auto& file : loaded.files) fmt::print("{}: ok\n", file);
    return 0;
}

// Empty if there is none.
fs::path executable_of(const std::string& command) {
    const char* path = std::getenv("PATH");
    std::error_code unknown;
    for (const auto& directory : split(command.contains('/') ? "." : path ? path : "/bin:/usr/bin", ':'))
        if (auto file = fs::path(directory) / command; fs::is_regular_file(file, unknown))
            return fs::canonical(file, unknown);
    return {};
}

// As the supervisor will see it. Behind `#!/usr/bin/env`, that is the program which env executes.
Result<ProgramName> program_named(std::string command) {
    auto path = executable_of(command);
    std::array<char, 256> line{};
    std::ifstream(path).get(line.data(), line.size());
    if (line[0] == '#' && line[1] == '!') {
        std::istringstream words(&line[2]);
        std::string interpreter;
        words >> interpreter;
        bool is_env = interpreter.ends_with("/env");
        while (is_env && words >> command && (command.starts_with('-') || command.contains('='))) {
        }
        path = executable_of(is_env ? command : interpreter);
    }
    if (path.empty()) return fail(command + ": command not found");
    return ProgramName{path, command.substr(command.rfind('/') + 1, ProgramName::kMaxNameBytes)};
}

Result<int> explain(const Policy& policy, const PolicyOptions& options) {
    const auto program = OMX_VALUE(program_named(options.subject));
    auto rules = rules_for(policy, program, geteuid());
    bool may_leave = rules.placement.stays.empty();
    if (options.json) {
        auto json = Json::object({{"name", program.name},
                                  {"program", program.path},
                                  {"may_leave", may_leave},
                                  {"settings", Json::array(rules.applied, json_of_setting)}});
        fmt::print("{}", json.lines());
        return 0;
    }
    fmt::print("{} ({}) {}. {}\n", printable(program.name), printable(program.path),
               may_leave ? "may leave home" : "stays at home",
               rules.applied.empty() ? "No rule applies." : "These settings apply:");
    for (const auto* setting : rules.applied) print_setting(*setting);
    return 0;
}

Status check_denials(const PolicySection& rule) {
    Confinement wanted{rule.words("deny-paths")};
    wanted.denies_exec = std::ranges::count(rule.words("deny-calls"), "exec") > 0;
    auto refuse = [&](const Error& why) {
        const auto* setting = rule.find(wanted.paths.empty() ? "deny-calls" : "deny-paths");
        return fail(fmt::format("{}: {}", setting->origin(), why.what));
    };
    if (auto handled = access_handled_for(wanted); !handled) return refuse(handled.error());
    for (const auto& path : wanted.paths)
        if (auto known = with_home(path); !known) return refuse(known.error());
    return {};
}

}  // namespace

std::vector<std::string> problems_of(const LoadedPolicy& loaded) {
    if (!loaded.mistake.empty()) return {loaded.mistake};
    auto problems = ineffective_settings(loaded.policy);
    problems.append_range(check_expellers(loaded).problems);
    for (const auto* layer : loaded.policy.layers())
        for (const auto& rule : layer->programs)
            if (auto works = check_denials(rule); !works) problems.push_back(works.error().what);
    auto options = with_policy({}, loaded.policy);
    if (!options) return problems.push_back(options.error().what), problems;
    for (const auto& [key, error] : unusable_settings(*options)) {
        const auto* setting = loaded.policy.user.node.find(key);
        // The administrator's settings may be meant for the system service, which has other rights.
        if (!setting && system_account() && !is_system_service() && (error.code == EACCES || error.code == EPERM))
            continue;
        if (!setting) setting = loaded.policy.admin.node.find(key);
        if (setting)
            problems.push_back(fmt::format("{}, column {}: {}", setting->origin(), setting->column, error.what));
    }
    return problems;
}

Result<int> run_command(const PolicyOptions& options) {
    if (options.verb == "keys") return fmt::print("{}", policy_reference()), 0;
    if (options.verb == "check")
        return check(options.subject.empty() ? load_policy() : load_policy_from(options.subject));
    auto loaded = load_policy();
    if (!loaded.mistake.empty()) return fail(loaded.mistake);
    if (options.verb == "explain") return explain(loaded.policy, options);
    show(loaded, options.json);
    return 0;
}

}  // namespace omx
