#include "supervisor/programs/wide/pool_commands.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

namespace omx {
namespace {

constexpr std::array kAskLibrary{"ninja", "ninja-build", "cargo", "python", "octave-cli", "octave-gui"};

bool is_operand(const std::string& word) { return !word.starts_with('-'); }

// As in python3.11 and octave-cli-7.3.0.
std::string_view without_version(std::string_view name) {
    name = name.substr(0, name.find_first_of("0123456789"));
    return name.substr(0, name.size() - (name.ends_with('-') ? 1 : 0));
}

bool is_gnu_parallel(CommandWords words) {
    auto script = std::find_if(words.begin() + 1, words.end(), is_operand);
    return script != words.end() && file_name_of(*script) == "parallel";
}

bool names_pytest(const std::string& word) {
    auto name = without_version(file_name_of(word));
    return name == "pytest" || name == "py.test" || name == "-mpytest";
}

// With a second file, or one of these options, grep would print the name of the stand-in.
bool counts_processors(CommandWords words) {
    auto may_print_name = [](const std::string& word) {
        if (word.starts_with("--")) return word.contains("file");
        return !is_operand(word) && word.find_first_of("HlL") != std::string::npos;
    };
    return words.back() == "/proc/cpuinfo" && std::ranges::count_if(words, is_operand) == 3 &&
           std::ranges::none_of(words, may_print_name) &&
           std::ranges::any_of(words, [](auto& word) { return word.contains("processor"); });
}

CpuQuery query_by_name(std::string_view name, CommandWords words) {
    using enum CpuQuery;
    if (name == "grep" && counts_processors(words)) return grep_cpuinfo;
    if (name == "cat" && words.size() == 2 && words.back() == "/proc/cpuinfo") return cat_cpuinfo;
    name = without_version(name);
    if (name == "perl" && is_gnu_parallel(words)) return gnu_parallel;
    if (name == "python" && std::ranges::any_of(words, names_pytest)) return pytest;
    if (name == "nproc" || name == "getconf") return printed_count;
    if (name == "julia") return julia;
    return std::ranges::count(kAskLibrary, name) ? c_library : none;
}

}  // namespace

CpuQuery cpu_query_of(const ProgramName& program, CommandWords words) {
    if (words.empty()) return CpuQuery::none;
    auto query = query_by_name(file_name_of(program.path), words);
    return query == CpuQuery::none ? query_by_name(program.name, words) : query;
}

// The words behind the script's name are the script's own.
std::optional<size_t> julias_automatic_workers(CommandWords words) {
    constexpr std::array kTakeValue{"-p",      "--procs", "-t",     "--threads", "-e",         "--eval", "-E",
                                    "--print", "-L",      "--load", "-J",        "--sysimage", "-C",     "-H"};
    for (size_t i = 1; i < words.size() && !is_operand(words[i]) && words[i] != "--"; i++) {
        const auto& option = words[i];
        if (option == "-pauto" || option == "--procs=auto") return i;
        if (!std::ranges::count(kTakeValue, option)) continue;
        i++;
        if (i < words.size() && words[i] == "auto" && (option == "-p" || option == "--procs")) return i;
    }
    return std::nullopt;
}

std::string widened_cpuinfo(std::string_view real, unsigned cpus) {
    auto first = real.substr(0, real.find("\n\n"));
    first.remove_prefix(std::min(first.find('\n'), first.size()));
    std::string text(real);
    unsigned cpu = 0;
    for (auto at = real.find("\n\n"); at != std::string_view::npos; at = real.find("\n\n", at + 2)) cpu++;
    for (; cpu < cpus; cpu++) text += fmt::format("processor\t: {}{}\n\n", cpu, first);
    return text;
}

}  // namespace omx
