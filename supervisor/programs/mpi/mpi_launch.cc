#include "supervisor/programs/mpi/mpi_launch.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cstring>
#include <ranges>

#include "protocol/base/words.h"

namespace omx {
namespace {

// The options that are understood, by the number of their values.
constexpr std::array<std::string_view, 3> kOptions{
    " allow-run-as-root oversubscribe nooversubscribe use-hwthread-cpus q quiet v verbose tag-output timestamp-output"
    " merge-stderr-to-stdout display-map display-allocation report-bindings report-state-on-timeout get-stack-traces"
    " noprefix xml ",
    " n np c x wd wdir path prefix stdin timeout output output-filename display report-pid bind-to map-by rank-by"
    " H host ",
    " mca gmca omca pmixmca prtemca "};

std::string_view without_margins(std::string_view text) { return stripped(text, " \t\r\""); }

std::vector<std::string_view> lines_with_settings(std::string_view text) {
    std::vector<std::string_view> lines;
    for (auto range : std::views::split(text, '\n')) {
        auto line = without_margins({range.begin(), std::ranges::find(range, '#')});
        if (!line.empty()) lines.push_back(line);
    }
    return lines;
}

unsigned apparent_ranks_in(std::span<const std::string> words) {
    constexpr std::array kNameHosts{"-H", "-host", "-hostfile", "-machinefile", "-rankfile", "-rf"};
    unsigned ranks = 0, slots = 0;
    for (size_t i = 0; i + 1 < words.size(); i++) {
        std::string_view option = words[i], value = words[i + 1];
        option.remove_prefix(option.starts_with("--") ? 1 : 0);
        if (strcasestr(words[i].c_str(), "noover")) return 0;
        if (std::ranges::count(kNameHosts, option)) {
            const auto host = value.substr(0, value.find(':'));
            if ((host != "localhost" && host != "127.0.0.1") || value.contains(',')) return 0;
            if (host != value) std::from_chars(host.end() + 1, value.end(), slots);
        }
        if (!ranks && (option == "-n" || option == "-np")) std::from_chars(value.begin(), value.end(), ranks);
        if (option == "-N" || option == "-npernode") std::from_chars(value.begin(), value.end(), slots);
        if (option == "-map-by" && value.starts_with("ppr:") && value.contains(":node"))
            std::from_chars(value.begin() + std::strlen("ppr:"), value.end(), slots);
    }
    return ranks ? ranks : slots;
}

}  // namespace

std::optional<Launcher> launcher_at(std::string_view program) {
    auto name = program.substr(program.rfind('/') + 1);
    if (name == "orterun") return Launcher::orte;
    if (name == "orted") return Launcher::orte_daemon;
    if (name == "prte" || name == "prterun") return Launcher::prte;
    return std::nullopt;
}

bool starts_ranks(std::string_view program) {
    return launcher_at(program) || program.ends_with("/mpiexec.hydra") || program.ends_with("/hydra_pmi_proxy");
}

MpiLaunch::MpiLaunch(Launcher launcher, Words arguments, Words environment) : launcher_(launcher) {
    for (const auto& variable : environment) assign(variable, Source::explicit_choice);
    if (launcher == Launcher::orte_daemon) {
        ranks_ = std::ranges::count(arguments, "--singleton-died-pipe") ? 1 : 0;
    } else if (!arguments.empty()) {
        std::vector<std::string> options;
        for (Words words : std::views::split(arguments.subspan(1), std::views::single(std::string(":")))) {
            const auto program = take_options(words);
            // Behind an unknown option, nothing tells where the program's own arguments begin.
            std::ranges::copy(words.first(words.size() - (program ? program->size() : 0)), std::back_inserter(options));
            is_understood_ &= program && add_program(*program);
        }
        apparent_ranks_ = apparent_ranks_in(options);
    }
}

// Returns the words behind the options, unless one of those is unknown.
std::optional<MpiLaunch::Words> MpiLaunch::take_options(Words words) {
    while (!words.empty() && words[0].starts_with('-') && words[0] != "--")
        if (!take_option(words)) return std::nullopt;
    return words;
}

// False if the number of ranks is left to the launcher.
bool MpiLaunch::add_program(Words words) {
    if (!words.empty() && words[0] == "--") words = words.subspan(1);
    auto count = parameters_.extract("-n");
    if (words.empty() || !count) return false;
    programs_.push_back(words[0]);
    const auto ranks = parse_number<uint16_t>(count.mapped().value).value_or(0);
    ranks_ += ranks;
    return ranks > 0;
}

bool MpiLaunch::take_option(Words& words) {
    auto name = words[0].substr(words[0].starts_with("--") ? 2 : 1);
    words = words.subspan(1);
    std::string values;
    if (auto equals = name.find('='); equals != std::string::npos) values = name.substr(equals), name.resize(equals);
    const auto* list = std::ranges::find_if(kOptions, [&](auto names) { return names.contains(' ' + name + ' '); });
    if (list == kOptions.end()) return false;
    const auto wanted = list - kOptions.begin();
    for (; std::ranges::count(values, '=') < wanted; words = words.subspan(1)) {
        if (words.empty()) return false;
        values += '=' + words[0];
    }
    if (name == "np" || name == "c") name = "n";
    assign(wanted == 2 || name == "x" ? values.substr(1) : '-' + name + values, Source::explicit_choice);
    return true;
}

void MpiLaunch::assign(std::string_view assignment, Source source) {
    auto equals = assignment.find('=');
    auto name = without_margins(assignment.substr(0, equals));
    for (std::string_view prefix : {"OMPI_MCA_", "PMIX_MCA_", "PRTE_MCA_"})
        if (name.starts_with(prefix)) name.remove_prefix(prefix.size());
    const bool has_value = equals != std::string_view::npos;
    Parameter given{std::string(has_value ? without_margins(assignment.substr(equals + 1)) : ""), source};
    auto& known = parameters_.try_emplace(std::string(name), given).first->second;
    if (has_value && source >= known.source) known = given;
}

void MpiLaunch::add_parameter_file(std::string_view text, Source source) {
    for (auto line : lines_with_settings(text)) {
        // Such a file may also hold options of the command line.
        if (line.starts_with('-')) is_understood_ = false;
        assign(line, source);
    }
}

void MpiLaunch::add_opaque_file(std::string_view text) { is_understood_ &= lines_with_settings(text).empty(); }

std::optional<unsigned> MpiLaunch::local_ranks() const {
    bool has_hosts = has_any({"-H", "-host", "orte_default_hostfile", "prte_default_hostfile", "orte_default_dash_host",
                              "prte_default_dash_host", "orte_rankfile", "rmaps_rank_file_path"});
    bool is_in_batch_job = has_any({"SLURM_NODELIST", "PBS_NODEFILE", "PE_HOSTFILE", "LSB_MCPU_HOSTS"});
    bool has_other_files = has_any({"mca_base_param_files", "mca_param_files", "mca_base_param_file_prefix",
                                    "mca_base_envar_file_prefix", "OPAL_SYSCONFDIR"});
    const auto* mapping = find("-map-by");
    has_hosts |= mapping && mapping->value.contains("rankfile");
    if (!is_understood_ || !ranks_ || has_hosts || is_in_batch_job || has_other_files) return std::nullopt;
    return ranks_;
}

const MpiLaunch::Parameter* MpiLaunch::find(const std::string& name) const {
    auto found = parameters_.find(name);
    return found == parameters_.end() ? nullptr : &found->second;
}

bool MpiLaunch::has_any(std::initializer_list<const char*> names) const {
    return std::ranges::any_of(names, [this](const char* name) { return find(name); });
}

}  // namespace omx
