// Feeds broken files of programs to their parser. fuzz_forecasts SECONDS [SEED]
#include <cmath>

#include "policy/cluster/program_history.h"
#include "tests/fuzz/mutate.h"

using namespace omx;

namespace {

std::string broken_file(fuzz::Random& random) {
    constexpr std::array kWords{"nan", "inf", "-", "1e99", " ", "\n", "\r\n", "0x", "\\", "omxsup programs 1\n"};
    auto text = format_forecasts({{"/bin/cc1", {0.25F, 80, 1e6F, 3e7F}}, {"/bin/python3 a b.py", {2, 0, 0, 1e7F}}});
    for (auto changes = random() % 4; changes > 0; changes--)
        text.insert(random() % (text.size() + 1), kWords[random() % kWords.size()]);
    auto view = std::as_bytes(std::span(text));
    Bytes bytes(view.begin(), view.end());
    if (random() % 2) fuzz::mutate(bytes, random, 0, [](fuzz::Random& r) { return r(); });
    return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

bool is_sound(const ProgramRun& run) {
    return std::ranges::all_of(std::array{run.cpu_s, run.calls, run.bytes, run.memory_bytes},
                               [](float value) { return std::isfinite(value) && value >= 0; });
}

}  // namespace

int main(int argc, char** argv) {
    fuzz::Session session(argc, argv);
    size_t files = 0, programs = 0;
    for (; session.goes_on(); files++) {
        auto forecasts = parse_forecasts(broken_file(session.random));
        if (!std::ranges::all_of(forecasts, [](auto& each) { return is_sound(each.second); }))
            return std::printf("file %zu gives a forecast that is no amount\n", files), 1;
        programs += forecasts.size();
    }
    std::printf("%zu files, %zu programs\n", files, programs);
    return 0;
}
