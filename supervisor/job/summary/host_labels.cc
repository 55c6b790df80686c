#include "supervisor/job/summary/host_labels.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "protocol/base/text.h"
#include "supervisor/job/summary/svg_text.h"

namespace omx {
namespace {

// Machines are mostly numbered at the end of their names.
std::string without_middle(std::string_view name) {
    constexpr size_t kHead = kHostLabelWidth / 2 - 1;
    if (text_width(name) <= kHostLabelWidth) return std::string(name);
    return fmt::format("{}…{}", text_head(name, kHead), text_tail(name, kHostLabelWidth - kHead - 1));
}

std::string without_domain(std::string_view name) { return without_middle(name.substr(0, name.find('.', 1))); }

// Keeps the start of the name, and the place where it departs from the most similar one.
std::string around_difference(const std::string& name, const std::vector<std::string>& names) {
    constexpr size_t kHead = 8, kBefore = 7;
    size_t shared = 0;
    for (const auto& other : names)
        if (other != name)
            shared = std::max(shared, static_cast<size_t>(std::ranges::mismatch(name, other).in1 - name.begin()));
    auto head = text_head(name, kHead);
    size_t from = shared - text_tail(std::string_view(name).substr(0, shared), kBefore).size();
    if (from <= head.size()) return cut_to_width(name, kHostLabelWidth);
    return cut_to_width(fmt::format("{}…{}", head, name.substr(from)), kHostLabelWidth);
}

std::string numbered(std::string_view label, size_t number) {
    auto suffix = fmt::format(" ({})", number);
    return cut_to_width(label, kHostLabelWidth - suffix.size()) + suffix;
}

}  // namespace

std::vector<std::string> host_labels(const std::vector<std::string>& names) {
    std::vector<std::string> whole, labels;
    std::multiset<std::string> hosts;
    for (const auto& name : names) {
        whole.push_back(name.empty() ? "home" : printable(name));
        hosts.insert(without_domain(whole.back()));
    }
    std::set<std::string> taken;
    for (const auto& name : whole) {
        auto label = name;
        if (text_width(name) > kHostLabelWidth) label = without_domain(name);
        if (label != name && hosts.count(label) > 1) label = around_difference(name, whole);
        auto distinct = label;
        for (size_t number = 2; !taken.insert(distinct).second; number++) distinct = numbered(label, number);
        labels.push_back(std::move(distinct));
    }
    return labels;
}

}  // namespace omx
