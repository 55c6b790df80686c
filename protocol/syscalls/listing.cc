#include "protocol/syscalls/listing.h"
#include "protocol/base/json.h"
#include "protocol/syscalls/table.h"
#include <algorithm>
#include <fmt/core.h>
#include <iterator>
#include <map>

namespace omx {

namespace {

// What a row does for most arguments, where its place alone does not tell.
std::string place_text(const Row& row) {
    std::string text(name(row.place));
    if (!row.local_when.empty() || row.judge || row.subtable) text += " (by its arguments)";
    return text;
}

std::string joined_names(const Subtable& sub, Place place) {
    std::string text;
    for (const Variant& v : sub.variants) {
        if (v.place != place || text.ends_with(v.name)) continue;
        text += (text.empty() ? "" : ", ") + std::string(v.name);
    }
    return text;
}

constexpr Place places[] = {Place::forward, Place::both, Place::local, Place::memory_of, Place::home};

Json variant_json(const Variant& v) { return Json::object({{"name", v.name}, {"place", name(v.place)}, {"why", v.why}}); }

Json row_json(const Row& row) {
    auto json = Json::object({{"number", row.number}, {"name", row.name}, {"place", name(row.place)},
                              {"by_arguments", !row.local_when.empty() || row.judge || row.subtable},
                              {"may_block", row.blocks}, {"why", row.why}});
    if (auto sub = row.subtable)
        json.add({{"commands", Json::array(sub->variants, variant_json)}, {"other_commands", name(sub->other.place)}});
    return json;
}

std::string markdown_rows() {
    std::string text = "| number | call | place | waits | why |\n|---:|---|---|---|---|\n";
    for (const Row& row : rows())
        fmt::format_to(std::back_inserter(text), "| {} | {} | {} | {} | {} |\n", row.number, row.name, place_text(row),
                       row.blocks ? "yes" : "", row.why);
    return text;
}

std::string markdown_commands(const Row& row) {
    const Subtable& sub = *row.subtable;
    std::string text = fmt::format("### {}\n\n", row.name);
    for (Place place : places) {
        std::string names = joined_names(sub, place);
        if (!names.empty()) fmt::format_to(std::back_inserter(text), "- {}: {}\n", name(place), names);
    }
    fmt::format_to(std::back_inserter(text), "- any other: {}{}{}\n\n", name(sub.other.place),
                   sub.other.why.empty() ? "" : ", ", sub.other.why);
    return text;
}

std::string counts() {
    std::map<Place, int> count;
    for (const Row& row : rows()) ++count[row.place];
    std::string text;
    for (auto [place, n] : count) text += fmt::format("{}{} {}", text.empty() ? "" : ", ", n, name(place));
    return fmt::format("{} calls: {}", rows().size(), text);
}

}  // namespace

std::string syscalls_text() {
    std::string text;
    for (const Row& row : rows()) {
        std::string line = fmt::format("{:>3}  {:<24} {:<10}{} {}", row.number, row.name, name(row.place),
                                       !row.local_when.empty() || row.judge || row.subtable ? '*' : ' ', row.why);
        text += line.substr(0, line.find_last_not_of(' ') + 1) + "\n";
    }
    return text + fmt::format("\n{}. A star: by its arguments.\n", counts());
}

std::string syscalls_json() { return Json::array(rows(), row_json).lines(); }

std::string syscalls_markdown() {
    std::string text = "# Where each system call runs\n\n"
        "Places: *forward*: the deputy at home runs it. *local*: the node's kernel runs it, without a trap.\n"
        "*both*: home first, then the node too. *life*: both halves act together. *memory of*: it acts on the\n"
        "memory of another process, which must be on the same node, or the guest migrates home. *home*: it can\n"
        "run only at home, so the guest migrates there. The same goes for a call that is not in this list.\n\n";
    text += counts() + ".\n\n" + markdown_rows() + "\n## Calls with commands\n\n";
    for (const Row& row : rows())
        if (row.subtable && !row.subtable->title.empty()) text += markdown_commands(row);
    text.pop_back();
    return text;
}

}  // namespace omx
