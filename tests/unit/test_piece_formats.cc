#include <sys/stat.h>

#include <filesystem>
#include <fstream>

#include "protocol/security/hex.h"
#include "supervisor/files/pieces/source_directory.h"
#include "tests/unit/filled_message.h"
#include "tests/unit/recording.h"

using namespace omx;
using namespace omx::pieces;

namespace {

struct DirectoryFile {
    std::string path = std::filesystem::temp_directory_path() / "omxsup-sources-XXXXXX";
    UniqueFd file{mkstemp(path.data())};
    PieceId piece{{.inode = 1, .bytes = 1 << 20}, kPieceBytes};

    DirectoryFile() = default;
    ~DirectoryFile() { unlink(path.c_str()); }
    [[nodiscard]] Result<SourceDirectory> open_for(const char* node) const {
        return SourceDirectory::open(path, {node, {1 << 20, {7}}});
    }
    [[nodiscard]] std::string sources_for(const char* node) const {
        std::string names;
        for (const auto& source : open_for(node).value().add_holder(piece)) names += source.address;
        return names;
    }
};

}  // namespace

TEST_CASE_FIXTURE(DirectoryFile, "piece sources are the last three other nodes that have asked") {
    for (auto [node, sources] :
         {std::pair("a", ""), {"a", ""}, {"b", "a"}, {"c", "ba"}, {"d", "cba"}, {"e", "dcb"}, {"c", "edb"}})
        CHECK(sources_for(node) == sources);
    piece.content.ctime_ns++;
    CHECK(sources_for("a").empty());
}

TEST_CASE_FIXTURE(DirectoryFile, "piece sources are not taken from a file that is public or has another format") {
    SUBCASE("public") { fchmod(file.get(), 0644); }
    SUBCASE("newer") { std::ofstream(path) << "omxsup sources 2\n"; }
    CHECK_FALSE(open_for("a"));
}

TEST_CASE_FIXTURE(DirectoryFile, "piece messages and the directory of sources are as they were recorded") {
    Recording recording("pieces-v1.txt");
    auto check = [&](const char* way) {
        return [&, way](size_t index, const auto& message) {
            recording.check_bytes(way + std::to_string(index), to_bytes(message));
        };
    };
    for_each_filled<ToHome>(check("to_home"));
    for_each_filled<FromHome>(check("from_home"));
    for_each_filled<ToCache>(check("to_cache"));
    for_each_filled<FromCache>(check("from_cache"));
    CHECK(sources_for("a").empty());
    recording.check_bytes("source", to_bytes(open_for("b").value().add_holder(piece)));
    const Bytes zeroes(64);
    Bytes part = zeroes;
    for (off_t at = 0; pread(file.get(), part.data(), part.size(), at) > 0; at += std::ssize(part), part = zeroes)
        if (std::memcmp(part.data(), zeroes.data(), part.size()) != 0)
            recording.check_bytes(fmt::format("file_at_{}", at), part);
    CHECK(recording.is_used_up());
}
