// Feeds broken policy files to the parser that supervisors use. fuzz_policy SECONDS [SEED]
#include <array>

#include "policy/files/policy_parser.h"
#include "policy/rules/node_rules.h"
#include "policy/rules/program_rules.h"
#include "remote/daemon/admin/node_config.h"
#include "tests/fuzz/mutate.h"

using namespace omx;

namespace {

constexpr std::string_view kSample =
    "# Groups.\r\nmovers = [\"render\", '4000',\n  \"\"\"caf\\u00e9\"\"\"]\n"
    "[[program]]\nmatch = 'a*'\nbound = 'io'\nmax-memory-away = '1.5G'\ndeny-paths = ['~/a']\n"
    "[node]\nhours = ['Mon-Fri 19:00-7']\ncpus = '0-3'\njoin = '[::1]:7'\nmax-jobs = 3\n";
constexpr std::array kWords{"[",  "]",   "[[",     "{",  "}",  ",",    "=",   ".",        "a.",
                            "\"", "'''", "\"\"\"", "\\", "\r", "\n",   "#",   "\xc3\xa9", "\xef\xbb\xbf",
                            "0x", "1e",  "inf",    "-",  ":",  "true", "\\U", "movers",   "1979-05-27T07:32:00Z"};

std::string broken_policy(fuzz::Random& random) {
    std::string text(random() % 4 ? kSample : "");
    for (auto changes = random() % 6; changes > 0; changes--) {
        std::string words;
        const char* word = kWords[random() % kWords.size()];
        for (auto times = random() % 30 ? 1 : random() % 20000; times > 0; times--) words += word;
        text.insert(random() % (text.size() + 1), words);
    }
    auto view = std::as_bytes(std::span(text));
    Bytes bytes(view.begin(), view.end());
    if (random() % 2) fuzz::mutate(bytes, random, 0, [](fuzz::Random& r) { return r(); });
    return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

// A text gives rules that can be applied, or an error for its owner.
bool is_sound(const Result<PolicyFile>& policy) {
    if (policy) {
        Policy whole{.user = *policy};
        std::ignore = std::tuple(rules_for(whole, {"/a", "a"}, 0), closure_by(whole, {}), with_policy({}, whole));
        return std::ranges::none_of(policy->top.words("movers"), &std::string::empty);
    }
    return policy.error().what.starts_with("line ") || policy.error().what.starts_with("which ");
}

}  // namespace

int main(int argc, char** argv) {
    fuzz::Session session(argc, argv);
    size_t texts = 0, accepted = 0, unplaced = 0;
    for (; session.goes_on(); texts++) {
        auto policy = parse_policy_in_child(broken_policy(session.random));
        if (!is_sound(policy)) return std::printf("text %zu gives neither groups nor a reason\n", texts), 1;
        accepted += policy.has_value();
        unplaced += !policy && !policy.error().what.starts_with("line ");
    }
    std::printf("%zu texts, %zu accepted, %zu errors without a line\n", texts, accepted, unplaced);
    return 0;
}
