#include "supervisor/cli/service/systemd_unit.h"

#include <cmath>
#include <fstream>
#include <map>
#include <sstream>

#include "protocol/cluster/system_service.h"

namespace omx {

namespace {

// systemd expands %, and in a command line also $.
std::string quoted(std::string_view word, bool is_command) {
    std::string text = "\"";
    for (unsigned char c : word) {
        if (c < ' ' || c == '"' || c == '\\')
            text += fmt::format("\\x{:02x}", c);
        else
            text.append(c == '%' || (c == '$' && is_command) ? 2 : 1, static_cast<char>(c));
    }
    return text + '"';
}

std::string unquoted(std::string_view text) {
    std::string word;
    for (size_t at = 0; at < text.size(); at++) {
        if (text.substr(at).starts_with("\\x") && at + 3 < text.size()) {
            word += static_cast<char>(std::strtol(std::string(text.substr(at + 2, 2)).c_str(), nullptr, 16));
            at += 3;
            continue;
        }
        word += text[at];
        at += text.substr(at).starts_with("%%") || text.substr(at).starts_with("$$");
    }
    return word;
}

}  // namespace

std::filesystem::path unit_path(ServiceKind kind) {
    if (kind == ServiceKind::system) return "/etc/systemd/system/omxsup.service";
    auto suffix = user_key_directory() == user_config_directory() ? "" : "-" + machine_name();
    return user_config_directory().parent_path() / fmt::format("systemd/user/omxsup-cluster{}.service", suffix);
}

// Where the keys go with the disk and not with the name, the machine's id lets the unit outlast a change of name.
std::string host_conditions() {
    auto lines = fmt::format("ConditionHost=|{}\n", machine_name());
    std::string id;
    if (user_key_directory() == user_config_directory() && !is_on_network_file_system(user_config_directory()) &&
        std::ifstream("/etc/machine-id") >> id)
        lines += fmt::format("ConditionHost=|{}\n", id);
    return lines;
}

std::string systemd_unit(ServiceKind kind, const Words& command) {
    bool is_system = kind == ServiceKind::system;
    std::string line, settings = is_system ? fmt::format("User={}\n", system_account().value_or(0)) : "";
    for (const auto& word : command) line += (line.empty() ? "" : " ") + quoted(word, !line.empty());
    for (const char* name : {"XDG_CONFIG_HOME", "XDG_STATE_HOME", "OMXSUP_DAEMON"})
        if (const char* value = std::getenv(name); value && !is_system)
            settings += fmt::format("Environment={}\n", quoted(fmt::format("{}={}", name, value), false));
    // From the last to the first, so that no value is searched.
    std::string unit(node_unit_template());
    using Field = std::pair<std::string_view, std::string>;
    for (const auto& [name, value] :
         {Field("@target@", is_system ? "multi-user" : "default"), Field("@settings@", settings),
          Field("@command@", line), Field("@conditions@", is_system ? "" : host_conditions())})
        unit.replace(unit.find(name), name.size(), value);
    return unit;
}

Words command_of_unit(std::string_view text) {
    text.remove_prefix(std::min(text.find("\nExecStart="), text.size()));
    std::istringstream line(std::string(text.substr(0, text.find('\n', 1))));
    Words words;
    for (std::string between, word; std::getline(line, between, '"') && std::getline(line, word, '"');)
        words.push_back(unquoted(word));
    return words;
}

std::string with_program(std::string unit, const std::string& program) {
    constexpr std::string_view kKey = "\nExecStart=";
    auto start = unit.find(kKey);
    if (start == std::string::npos) return unit;
    start += kKey.size();
    auto end = unit[start] == '"' ? unit.find('"', start + 1) + 1 : unit.find_first_of(" \n", start);
    return unit.replace(start, end - start, quoted(std::string_view(program), false));
}

bool systemctl(ServiceKind kind, Words words) {
    words.insert(words.begin(), {"systemctl", kind == ServiceKind::system ? "--system" : "--user"});
    return succeeds(std::move(words));
}

std::optional<std::chrono::seconds> parse_time_span(const std::string& text) {
    static const std::map<std::string, double> kUnits{{"us", 1e-6}, {"ms", 1e-3}, {"s", 1},     {"min", 60},
                                                      {"h", 3600},  {"d", 86400}, {"w", 604800}};
    std::optional<double> seconds;
    std::istringstream words(text);
    for (std::string word; words >> word;) {
        char* unit = nullptr;
        double number = std::strtod(word.c_str(), &unit);
        if (!kUnits.contains(unit)) return std::nullopt;
        seconds = seconds.value_or(0) + number * kUnits.at(unit);
    }
    return seconds ? std::optional(std::chrono::seconds(std::lround(*seconds))) : std::nullopt;
}

}  // namespace omx
