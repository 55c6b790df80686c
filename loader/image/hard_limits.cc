#include "loader/image/hard_limits.h"

#include <algorithm>

namespace omx {
namespace {

struct Enforced {
    __rlimit_resource resource;
    std::string_view name;
    char ulimit_option;
    uint64_t HardLimits::* on_node;
    uint64_t NodeLimits::* soft;
    uint64_t NodeLimits::* hard;
};

constexpr std::array<Enforced, 4> kEnforced{{
    {RLIMIT_STACK, "stack size", 's', &HardLimits::stack, &NodeLimits::stack_soft, &NodeLimits::stack_hard},
    {RLIMIT_DATA, "data size", 'd', &HardLimits::data, &NodeLimits::data_soft, &NodeLimits::data_hard},
    {RLIMIT_AS, "address space", 'v', &HardLimits::address_space, &NodeLimits::as_soft, &NodeLimits::as_hard},
    {RLIMIT_CPU, "CPU time", 't', &HardLimits::cpu, &NodeLimits::cpu_soft, &NodeLimits::cpu_hard},
}};

std::string amount(const Enforced& limit, uint64_t value) {
    if (value == RLIM_INFINITY) return "unlimited";
    if (limit.resource == RLIMIT_CPU) return fmt::format("{} s", value);
    return value % (1 << 20) ? fmt::format("{} KiB", value >> 10) : fmt::format("{} MiB", value >> 20);
}

Status check(const Enforced& limit, const rlimit& wanted, uint64_t on_node) {
    // A process may run past its soft limit of CPU time. Of the other limits only the soft one acts.
    uint64_t needed = limit.resource == RLIMIT_CPU ? wanted.rlim_max : wanted.rlim_cur;
    if (needed <= on_node) return {};
    return fail(fmt::format("its limit of {} ({}) {} ({}); lower it with `ulimit -{}`, or raise the node's", limit.name,
                            amount(limit, needed), kAboveHardLimit, amount(limit, on_node), limit.ulimit_option));
}

}  // namespace

HardLimits own_hard_limits() {
    HardLimits all;
    for (const auto& limit : kEnforced)
        if (rlimit own{}; getrlimit(limit.resource, &own) == 0) all.*limit.on_node = own.rlim_max;
    return all;
}

std::string describe(const HardLimits& all) {
    std::string text;
    for (const auto& limit : kEnforced)
        if (auto value = all.*limit.on_node; value != RLIM_INFINITY)
            text += fmt::format("{}{} {}", text.empty() ? "" : ", ", limit.name, amount(limit, value));
    return text;
}

Status check_limit(int resource, const rlimit& wanted, uint64_t on_node) {
    const auto* limit = std::ranges::find(kEnforced, resource, &Enforced::resource);
    return limit == kEnforced.end() ? Status() : check(*limit, wanted, on_node);
}

Status check_limits(const NodeLimits& wanted, const HardLimits& on_node) {
    for (const auto& limit : kEnforced)
        OMX_TRY(check(limit, {wanted.*limit.soft, wanted.*limit.hard}, on_node.*limit.on_node));
    return {};
}

Status check_limits(HomePid pid, const HardLimits& on_node) {
    for (const auto& limit : kEnforced) {
        auto most = on_node.*limit.on_node;
        if (rlimit its{}; most != RLIM_INFINITY && prlimit(pid.value, limit.resource, nullptr, &its) == 0)
            OMX_TRY(check(limit, its, most));
    }
    return {};
}

}  // namespace omx
