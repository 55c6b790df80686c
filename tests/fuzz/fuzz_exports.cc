// No request to a file server, damaged or made of misleading names, reveals or changes a file outside its export, or
// changes a read-only export.
#include <fcntl.h>

#include <filesystem>
#include <fstream>

#include "remote/files/exports/file_requests.h"
#include "tests/fuzz/mutate.h"

using namespace omx;
using namespace omx::files;
using namespace omx::fuzz;
namespace fs = std::filesystem;

namespace {

// Even all of these together stay inside the fuzzer's own directory.
constexpr std::array<std::string_view, 10> kPaths{"rw",           "rw", "rw/a", "rw/a/secret", "rw/..",
                                                  "rw/../secret", "ro", "ro/a", "rw/../ro",    ".."};
constexpr std::array<std::string_view, 9> kNames{"", "", "a", "b", "..", "secret", "../secret", "a/secret", "user.a"};
constexpr std::array<int64_t, 9> kValues{
    0, 1, 2, O_RDWR | O_TRUNC, AT_REMOVEDIR, S_IFLNK, S_IFDIR | 0700, S_IFREG | 0700, -1};

struct stat facts_of(const fs::path& path) {
    struct stat facts{};
    lstat(path.c_str(), &facts);
    return facts;
}

std::string state_of(const fs::path& top) {
    std::string state;
    for (const char* name : {".", "secret", "ro", "ro/a"}) {
        auto facts = facts_of(top / name);
        state += fmt::format("{} {} {} {} {};", facts.st_ino, facts.st_mode, facts.st_size, facts.st_nlink,
                             facts.st_ctim.tv_nsec);
    }
    return state;
}

void try_requests(const fs::path& top, Random& random) {
    for (const char* name : {"rw", "ro"}) fs::create_directories(top / name);
    for (const char* name : {"secret", "ro/a"}) std::ofstream(top / name) << "text";
    auto tree =
        ExportTree::open({fmt::format("rw={}/rw", top.c_str()), fmt::format("ro={}/ro:ro", top.c_str())}, "").value();
    FileSharing sharing;
    ClientFiles open(sharing, 1);
    FileRequests server(tree, {}, open);
    auto before = state_of(top);
    auto any = [&](const auto& list) { return list[random() % list.size()]; };
    std::vector<uint64_t> handles{0};
    auto target = [&] { return Target{random() % 2 ? any(handles) : 0, as_view(any(kPaths))}; };
    for (int i = 0; i < 20'000; i++) {
        FileRequest request{static_cast<Op>(random() % 32), target(), target(),
                            as_view(any(kNames)),           {},       as_view(any(kNames))};
        std::ranges::generate(request.values, [&] { return any(kValues); });
        if (request.op == Op::set_mode) request.values[0] |= 0700;  // So that all can be removed afterwards.
        auto response = server.serve(request);
        if (request.op == Op::open && !response.error) handles.push_back(response.values[0]);
        if (response.facts.st_ino &&
            (response.facts.st_ino == facts_of(top).st_ino || response.facts.st_ino == facts_of(top / "secret").st_ino))
            throw std::logic_error("a file outside was reached");
        Bytes body;
        random() % 2 ? codec::append(body, request) : codec::append(body, response);
        mutate(body, random, 0, [&](auto&&...) { return random() % 64; });
        from_bytes<FileRequest>(body);
        from_bytes<FileResponse>(body);
        std::ignore = ExportRule::parse("a=/b:" + as_text(body));
    }
    if (state_of(top) != before) throw std::logic_error("a protected file was changed");
}

}  // namespace

int main(int argc, char** argv) try {
    uint64_t seed = argc > 2 ? std::strtoull(argv[2], nullptr, 10) : std::random_device()();
    std::printf("seed %lu\n", seed);
    Random random(seed);
    std::chrono::duration<double> time(argc > 1 ? std::strtod(argv[1], nullptr) : 1);
    for (auto end = std::chrono::steady_clock::now() + time; std::chrono::steady_clock::now() < end;) {
        std::string own = fs::temp_directory_path() / "omxsup-fuzz-XXXXXX";
        if (!mkdtemp(own.data())) throw std::runtime_error("there is no temporary directory");
        try_requests(fs::path(own) / "a/b/c", random);
        fs::remove_all(own);
    }
} catch (const std::exception& error) {
    std::fprintf(stderr, "fuzz_exports: %s\n", error.what());
    return 1;
}
