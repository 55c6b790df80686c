#include "remote/daemon/admin/node_config.h"

#include "loader/os/scheduling.h"
#include "policy/memory/memory_limiter.h"
#include "policy/rules/exports.h"
#include "remote/base/node_log.h"

namespace omx {
namespace {

void each_limit(NodeOptions& o, auto visit) {
    visit("max-memory", o.max_memory);
    visit("job-memory", o.job_memory);
    visit("max-processes", o.max_processes);
    visit("job-processes", o.job_processes);
    visit("max-jobs", o.max_jobs);
    visit("max-jobs-per-user", o.max_jobs_per_user);
    visit("cache-bytes", o.cache_bytes);
    visit("piece-bytes", o.piece_bytes);
    visit("lazy-bytes", o.lazy_bytes);
}

void each_option(NodeOptions& o, auto visit) {
    each_limit(o, visit);
    visit("guest-nice", o.guest_nice);
    visit("orphan-seconds", o.orphan_seconds);
    visit("all-cpus", o.all_cpus);
    visit("lazy-above", o.lazy_above);
    visit("cpus", o.cpus);
    visit("name", o.name);
    if (o.starter >= 0) return;  // A node over ssh serves one tunnel, beside the machine's daemon.
    visit("listen", o.listen);
    visit("metrics", o.metrics);
    visit("join", o.join);
    visit("export", o.exports);
    visit("token", o.token);
    visit("log", o.writes_log);
    visit("discover", o.discover);
    visit("insecure", o.insecure);
    visit("low-latency", o.low_latency);
    if (geteuid() == 0) visit("system", o.system);
}

auto fixed_at_start(NodeOptions& o) {
    return std::tie(o.cpus, o.name, o.listen, o.metrics, o.join, o.discover, o.insecure, o.low_latency);
}

template <class Value>
void assign(Value& value, const PolicySetting& setting) {
    if constexpr (std::is_same_v<Value, std::vector<std::string>>)
        value = setting.words;
    else if constexpr (std::is_assignable_v<Value&, std::string>)
        value = setting.words.at(0);
    else
        value = static_cast<Value>(setting.number);
}

Status keep_within(NodeOptions& o, const PolicySection& admin) {
    each_limit(o, [&](const char* key, auto& value) {
        if (const auto* bound = admin.find(key); bound && value > bound->number) assign(value, *bound);
    });
    o.guest_nice = std::max(o.guest_nice, static_cast<int>(admin.number("guest-nice")));
    for (auto [key, is_on] :
         {std::pair("insecure", o.insecure), {"discover", o.discover}, {"low-latency", o.low_latency}})
        if (const auto* bound = admin.find(key); bound && is_on && !bound->number)
            return fail(fmt::format("{}: the administrator does not allow --{}", bound->origin(), key));
    auto cpus_in = [](const std::string& list) { return parse_cpu_list(list).value_or(CpuSet()); };
    if (const auto* bound = admin.find("cpus");
        bound && (o.cpus.empty() || !cpus_in(bound->words[0]).contains_all(cpus_in(o.cpus))))
        return fail(fmt::format("{}: the administrator allows only the CPUs {}", bound->origin(), bound->words[0]));
    return {};
}

// What the table of keys cannot check.
Status check_word(const std::string& key, const std::string& word) {
    if (key == "name" && is_reserved_place(word))
        return fail(fmt::format("`omxsup migrate PID {}` means something else; choose another name", word));
    if (key == "cpus" && parse_cpu_list(word).value_or(CpuSet()).empty())
        return fail(R"(cpus is a list of CPUs, as in "0-3,8")");
    if (key == "listen" || key == "join") OMX_TRY(Address::parse(with_default_port(word)));
    if (key == "export") OMX_TRY(ExportRule::parse(word));
    if (key == "metrics") OMX_TRY(Address::parse(word));
    return {};
}

// Cached and lazily mapped files count as the guests' memory.
NodeOptions within_memory(NodeOptions options) {
    auto status = memory_status(HomePid(getpid()));
    auto most = std::min<uint64_t>(options.max_memory, status.domain ? status.total : kUnlimited);
    if (options.piece_bytes == UINT64_MAX) {
        options.piece_bytes = std::min(most, status.total) / 4;
        if (options.cache_bytes < NodeOptions().cache_bytes)
            options.piece_bytes = std::min(options.piece_bytes, options.cache_bytes);
    }
    options.cache_bytes = std::min(options.cache_bytes, most / 4);
    if (most = std::min(most, options.job_memory); most != kUnlimited)
        options.lazy_bytes = std::min(options.lazy_bytes, most / 4);
    return options;
}

}  // namespace

Result<NodeOptions> with_policy(NodeOptions o, const Policy& policy) {
    if (!policy.mistake.empty()) return fail(policy.mistake);
    for (const auto* layer : policy.layers()) {
        for (const auto& setting : layer->node.settings)
            for (const auto& word : setting.words)
                if (auto valid = check_word(setting.key, word); !valid)
                    return fail(fmt::format("{}, column {}: {}", setting.origin(), setting.column, valid.error().what));
        each_option(o, [&](const char* key, auto& value) {
            if (const auto* setting = layer->node.find(key); setting && !o.given.contains(key)) assign(value, *setting);
        });
    }
    OMX_TRY(keep_within(o, policy.admin.node));
    if (o.insecure && (o.system || o.token))
        return fail("insecure excludes system and token; see `omxsup policy show`");
    if (o.starter < 0) o.listen = with_default_port(o.listen);
    for (auto& seed : o.join) seed = with_default_port(seed);
    return o;
}

Status NodeConfig::load(LoadedPolicy loaded) {
    if (is_loaded_ && !loaded.mistake.empty()) return fail(loaded.mistake);
    auto next = OMX_VALUE(with_policy(given_, loaded.policy));
    if (std::exchange(is_loaded_, true) && fixed_at_start(next) != fixed_at_start(options_)) {
        node_log("cpus, name, listen, metrics, join, discover, insecure and low-latency change only at a restart");
        fixed_at_start(next) = fixed_at_start(options_);
    }
    options_ = within_memory(std::move(next));
    policy_ = std::move(loaded.policy);
    return {};
}

}  // namespace omx
