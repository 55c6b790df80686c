// Prints which bytes each call of the table writes. The output must be the same natively and on a node.
#include <fmt/ranges.h>
#include <grp.h>

#include <algorithm>
#include <cstring>
#include <set>
#include <utility>

#include "protocol/syscalls/table_files.h"
#include "protocol/syscalls/table_memory.h"
#include "protocol/syscalls/table_network.h"
#include "protocol/syscalls/table_process.h"
#include "protocol/syscalls/table_system.h"
#include "tests/call_table/file_probes.h"
#include "tests/call_table/network_probes.h"
#include "tests/call_table/process_probes.h"

namespace omx::test {
namespace {

constexpr std::array<std::span<const Probe>, 3> kProbes{file_probes, network_probes, process_probes};

constexpr bool is_output(const Arg& arg) {
    const auto direction = arg.shape == Shape::nested ? arg.nested->direction : arg.direction;
    return arg.has_memory() && (direction != Direction::in || arg.shape == Shape::messages);
}

constexpr auto kIsProbed = [] {
    std::array<bool, 1024> by_number{};
    for (const auto probes : kProbes)
        for (const auto& probe : probes) by_number.at(static_cast<size_t>(probe.nr)) = true;
    return by_number;
}();

constexpr bool has_probe(const Row& row) { return kIsProbed.at(row.number); }

consteval bool all_have_probes(std::span<const Row> rows) {
    return std::ranges::all_of(rows, [](const Row& row) {
        return has_probe(row) || (!row.subtable && std::ranges::none_of(row.args, is_output));
    });
}

static_assert(all_have_probes(words::file_rows) && all_have_probes(words::memory_rows) &&
                  all_have_probes(words::network_rows) && all_have_probes(words::process_rows) &&
                  all_have_probes(words::system_rows),
              "Each row with an output buffer or a subtable needs a probe in tests/call_table.");

// The probe of a row that has only inputs. Its numbers and names are all wrong, so the call does nothing.
void call_with_wrong_inputs(Attempt& t, const Row& row) {
    CallArgs args{};
    for (size_t i = 0; i < args.size(); ++i) {
        const auto& arg = row.args.at(i);
        if (arg.shape == Shape::text)
            args.at(i) = std::bit_cast<uint64_t>(kMissingPath);
        else if (arg.has_memory())
            args.at(i) = std::bit_cast<uint64_t>(t.out(std::max(arg.size.base, 64U)));
        else if (arg.show != Show::none && arg.show != Show::message_flags)
            args.at(i) = UINT64_MAX;
    }
    // A struct of an unknown size would bring the guest home.
    if (place_of(row.number, args).place == Place::home) args.back() = 0;
    t.call_with(args);
}

Findings try_with_all_patterns(long nr, Scenario scenario, const std::function<void(Attempt&)>& run) {
    Findings findings;
    for (const auto pattern : kPatterns) {
        Attempt attempt(nr, scenario, pattern, findings);
        attempt.cleans_up_with([] {
            static constexpr uint64_t kBlocked = uint64_t{1} << (SIGUSR2 - 1);
            static constexpr timespec kNoTime{};
            syscall(SYS_rt_sigtimedwait, &kBlocked, nullptr, &kNoTime, sizeof kBlocked);
        });
        run(attempt);
    }
    return findings;
}

// For example, "0:0102 8:ff" or, for values that vary, "0:.... 8:..".
std::string text_of(const std::map<ptrdiff_t, uint8_t>& written, bool varies) {
    std::string text;
    for (const auto& [offset, value] : written) {
        if (!written.contains(offset - 1)) text += fmt::format(" {}:", offset);
        text += varies ? ".." : fmt::format("{:02x}", value);
    }
    return text;
}

void print(long nr, std::string_view name, Scenario scenario, const Findings& findings) {
    constexpr std::array kScenarios{"success", "error", "disturbed", "interrupted"};
    std::set<std::string> results;
    for (const auto result : findings.results) {
        if (result < 0)
            results.insert(strerrorname_np(static_cast<int>(-result)));
        else
            results.insert(findings.varies ? "works" : std::to_string(result));
    }
    fmt::print("{} {} ({}) = {}", call_name(static_cast<uint32_t>(nr)), name,
               kScenarios.at(std::to_underlying(scenario)), fmt::join(results, " or "));
    for (const auto& [buffer, written] : findings.written)
        fmt::print("; buffer {}{}", buffer, text_of(written, findings.varies));
    fmt::print("\n");
    std::fflush(stdout);
}

// A probe that is set up wrongly would compare nothing. The machine may lack a call, or deny it.
bool ends_as_meant(const Findings& findings, Scenario scenario) {
    const int expected = scenario == Scenario::interrupted ? EINTR : findings.expected_error;
    return scenario == Scenario::error || std::ranges::all_of(findings.results, [&](int64_t result) {
               const auto error = std::max<int64_t>(-result, 0);
               return error == expected || error == ENOSYS || error == EOPNOTSUPP || error == EPERM;
           });
}

class TableTest {
public:
    void run(const Probe& probe) {
        for (const auto scenario : {Scenario::success, Scenario::error, Scenario::disturbed, Scenario::interrupted}) {
            const auto findings = try_with_all_patterns(probe.nr, scenario, probe.run);
            print(probe.nr, probe.name, scenario, findings);
            reached_.insert(findings.variant);
            if (!ends_as_meant(findings, scenario)) fail("The probe above does not end as it is meant to.");
            if (scenario == Scenario::error && !findings.waits) return;
        }
    }

    static void run_generated(const Row& row) {
        if (row.place == Place::home || has_probe(row) || std::ranges::none_of(row.args, &Arg::has_memory)) return;
        const auto probe = [&](Attempt& t) { call_with_wrong_inputs(t, row); };
        print(row.number, "with wrong inputs", Scenario::error,
              try_with_all_patterns(row.number, Scenario::success, probe));
    }

    // The rule `changed` claims nothing about the kernel, and a few probes for each subtable show that it works.
    void check_commands(const Row& row) {
        const auto has_own_rule = [](const Arg& arg) {
            return is_output(arg) && (arg.nested ? arg.nested->back : arg.back).written != WrittenBytes::changed;
        };
        for (const auto& variant : row.subtable ? row.subtable->variants : std::span<const Variant>())
            if (std::ranges::any_of(variant.args, has_own_rule) && !reached_.contains(&variant))
                fail(fmt::format("{} of {} has no probe.", variant.name, row.name));
    }

    [[nodiscard]] bool has_failed() const { return has_failed_; }

private:
    void fail(std::string_view why) {
        fmt::print("WRONG: {}\n", why);
        has_failed_ = true;
    }

    std::set<const Variant*> reached_;
    bool has_failed_ = false;
};

// Some of the calls would change the machine if root made them.
bool give_up_root() {
    constexpr uid_t kNobody = 65534;
    return geteuid() != 0 || (chown(".", kNobody, kNobody) == 0 && setgroups(0, nullptr) == 0 && setgid(kNobody) == 0 &&
                              setuid(kNobody) == 0 && prctl(PR_SET_DUMPABLE, 1) == 0);
}

// SIGUSR1 interrupts calls, and SIGUSR2 is blocked.
void set_up_signals() {
    struct sigaction action{};
    action.sa_handler = [](int) {};
    sigaction(SIGUSR1, &action, nullptr);
    sigaction(SIGUSR2, &action, nullptr);
    sigaddset(&action.sa_mask, SIGUSR2);
    sigprocmask(SIG_BLOCK, &action.sa_mask, nullptr);
}

}  // namespace
}  // namespace omx::test

int main() {
    using namespace omx::test;
    if (!give_up_root()) return 2;
    set_up_signals();
    close_range(STDERR_FILENO + 1, ~0U, 0);
    TableTest test;
    for (const auto probes : kProbes)
        for (const auto& probe : probes) test.run(probe);
    for (const auto& row : omx::rows()) {
        TableTest::run_generated(row);
        test.check_commands(row);
    }
    return test.has_failed() ? 1 : 0;
}
