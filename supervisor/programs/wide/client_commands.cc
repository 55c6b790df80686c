#include "supervisor/programs/wide/client_commands.h"

#include <algorithm>
#include <array>
#include <map>

namespace omx {
namespace {

// The single letters in front of a command's first operand.
struct ShortOptions {
    ShortOptions(CommandWords words, std::string_view take_value) {
        size_t i = 1;
        for (; i < words.size() && words[i].starts_with('-'); i++) {
            const auto& word = words[i];
            auto valued = word.find_first_of(take_value);
            for (char letter : word.substr(0, valued)) values.emplace(letter, "");
            if (valued == std::string::npos) continue;
            bool is_apart = valued + 1 == word.size() && i + 1 < words.size();
            values[word[valued]] = is_apart ? words[++i] : word.substr(valued + 1);
        }
        if (i < words.size()) operand = words[i];
    }
    [[nodiscard]] bool has_any(std::string_view letters) const {
        return std::ranges::any_of(letters, [&](char letter) { return values.contains(letter); });
    }

    std::map<char, std::string> values;
    std::string operand;
};

}  // namespace

std::optional<TmuxSocket> tmux_socket_for_work(CommandWords words) {
    // tmux takes abbreviations, and no command but attach-session begins with an a.
    constexpr std::array kBeginnings{"new", "a", "split", "respawn", "send", "run"};
    ShortOptions options(words, "cfLST");
    auto is_given = [&](const char* beginning) { return options.operand.starts_with(beginning); };
    if (options.has_any("Vc") || (!options.operand.empty() && std::ranges::none_of(kBeginnings, is_given)))
        return std::nullopt;
    return TmuxSocket{options.values['S'], options.values['L']};
}

std::optional<std::string> screen_session_for_work(CommandWords words, const std::string& current) {
    constexpr std::array kQueries{"-ls", "-list", "-wipe", "-v", "--version", "--help", "-Q"};
    constexpr std::array kStartWork{"screen", "stuff", "exec"};
    if (words.size() > 1 && std::ranges::count(kQueries, words[1])) return std::nullopt;
    ShortOptions options(words, "cehpsStT");
    const bool is_named = options.has_any("S");
    if (options.has_any("X")) {
        if (!std::ranges::count(kStartWork, options.operand)) return std::nullopt;
        return is_named ? options.values['S'] : current;
    }
    if (options.has_any("rRx")) return is_named ? options.values['S'] : options.operand;
    return current.empty() || options.has_any("mSdDQ") ? std::nullopt : std::optional(current);
}

bool gives_docker_work(CommandWords words) {
    constexpr std::array kTakeValue{
        "-H",     "--host", "-c",        "--context",  "--config",      "-l", "--log-level", "-f",
        "--file", "-p",     "--profile", "--env-file", "--project-name"};
    constexpr std::array kGroups{"docker", "container", "compose", "image", "buildx"};
    constexpr std::array kStartWork{"run", "exec", "start", "build", "up"};
    for (size_t i = 1; i < words.size(); i++) {
        if (std::ranges::count(kTakeValue, words[i]))
            i++;
        else if (!words[i].starts_with('-') && !std::ranges::count(kGroups, file_name_of(words[i])))
            return std::ranges::count(kStartWork, words[i]) > 0;
    }
    return false;
}

}  // namespace omx
