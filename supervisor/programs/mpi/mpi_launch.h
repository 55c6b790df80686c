// What the user has told a launcher of Open MPI, on its command line, in its environment and in parameter files. It
// does no I/O.
#pragma once
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace omx {

enum class Launcher : uint8_t {
    orte,         // The mpirun of Open MPI up to release 4.
    orte_daemon,  // What a program of those releases starts for itself when it runs alone.
    prte,         // The mpirun of Open MPI 5.
};

std::optional<Launcher> launcher_at(std::string_view program);
// Whether its children are ranks, or start them.
bool starts_ranks(std::string_view program);

class MpiLaunch {
public:
    // A later one overrides an earlier one.
    enum class Source : uint8_t { installation, users_file, explicit_choice };
    struct Parameter {
        std::string value;
        Source source;
    };

    MpiLaunch(Launcher, std::span<const std::string> arguments, std::span<const std::string> environment);
    void add_parameter_file(std::string_view text, Source);
    // A default host list, or other settings that are not interpreted here.
    void add_opaque_file(std::string_view text);
    void keep_transport() { must_keep_transport_ = true; }

    [[nodiscard]] Launcher launcher() const { return launcher_; }
    // Empty unless it is certain that so many start, all on this machine, and that all settings are known.
    [[nodiscard]] std::optional<unsigned> local_ranks() const;
    // What the command line seems to ask for, even if it is not understood. It is 0 if that limits the slots itself.
    [[nodiscard]] unsigned apparent_ranks() const { return apparent_ranks_; }
    [[nodiscard]] const std::vector<std::string>& programs() const { return programs_; }
    [[nodiscard]] bool must_keep_transport() const { return must_keep_transport_; }
    // An MCA parameter is named without the prefix of its variable, an option with one dash, and any other variable
    // in full. Null if it is not set.
    [[nodiscard]] const Parameter* find(const std::string& name) const;
    [[nodiscard]] bool has_any(std::initializer_list<const char*> names) const;

private:
    using Words = std::span<const std::string>;
    bool add_program(Words);
    std::optional<Words> take_options(Words);
    bool take_option(Words&);
    void assign(std::string_view assignment, Source);

    Launcher launcher_;
    std::map<std::string, Parameter> parameters_;
    std::vector<std::string> programs_;
    unsigned ranks_ = 0, apparent_ranks_ = 0;
    bool is_understood_ = true, must_keep_transport_ = false;
};

}  // namespace omx
