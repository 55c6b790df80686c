// The layout of --help. Only cli.cc includes it, because CLI11 is slow to compile.
#pragma once
#include <CLI/CLI.hpp>
#include <string>

namespace omx {

class HelpFormatter : public CLI::Formatter {
public:
    HelpFormatter() { label("SUBCOMMAND", "COMMAND"); }

    // The operands of `run` are cut off before CLI11 sees them, so it cannot list them.
    std::string make_usage(const CLI::App* app, std::string name) const override {
        if (app->get_name() == "run") return "Usage: " + name + " [OPTIONS] [--] COMMAND [ARG...]\n";
        return Formatter::make_usage(app, std::move(name));
    }

    // CLI11 would add ranges and conflicts. The message about a wrong command line names those.
    std::string make_option_opts(const CLI::Option* option) const override {
        if (option->get_type_size() == 0) return "";
        auto type = option->get_type_name();
        auto choices = type.find(":{");
        type = choices == std::string::npos ? type.substr(0, type.find(':')) : type.substr(choices + 1);
        if (!option->get_positional()) return " " + type;
        return option->get_expected_max() > 1 ? " ..." : "";
    }

    std::string make_option_desc(const CLI::Option* option) const override {
        const auto& variable = option->get_envname();
        return option->get_description() + (variable.empty() ? "" : " (also $" + variable + ")");
    }
};

}  // namespace omx
