#include "supervisor/files/pieces/source_directory.h"

#include <fcntl.h>
#include <sys/stat.h>

namespace omx {

using namespace pieces;

namespace {

constexpr std::string_view kHeading = "omxsup sources 1\n";  // It is row 0.
constexpr off_t kRows = 256, kRowBytes = 256;
constexpr uint64_t kSlots = 1 << 20;

struct HolderSlot {
    uint32_t tag = 0;
    std::array<uint8_t, 4> rows{};
};

uint64_t hash_of(const auto& value) {
    return std::bit_cast<std::array<uint64_t, 4>>(digest_of_piece(to_bytes(value)))[0];
}

}  // namespace

Result<SourceDirectory> SourceDirectory::open(const std::string& path, const PieceSource& own) {
    UniqueFd file(::open(path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, S_IRUSR | S_IWUSR));
    struct stat about{};
    if (!file || fstat(file.get(), &about) < 0) return fail_errno("can't open " + path);
    if (!S_ISREG(about.st_mode) || about.st_uid != geteuid() || (about.st_mode & (S_IRWXG | S_IRWXO)))
        return fail(path + " is not a private file");
    std::string heading(kHeading);
    auto bytes = about.st_size ? pread(file.get(), heading.data(), heading.size(), 0)
                               : pwrite(file.get(), heading.data(), heading.size(), 0);
    if (bytes != std::ssize(heading) || heading != kHeading) return fail(path + " has an unknown format");
    SourceDirectory directory(std::move(file));
    OMX_TRY(directory.enter(own));
    return directory;
}

std::optional<PieceSource> SourceDirectory::source_in(uint8_t row) const {
    std::array<std::byte, kRowBytes> bytes{};
    if (row == 0 || pread(file_.get(), bytes.data(), bytes.size(), row * kRowBytes) < 0) return std::nullopt;
    Reader in(bytes);
    PieceSource source;
    codec::get(in, source);
    return in.ok() && !source.address.empty() ? std::optional(source) : std::nullopt;
}

// A node keeps its row when it restarts. In a full table the search ends where it began, and takes that row.
Status SourceDirectory::enter(const PieceSource& own) {
    const auto first = static_cast<uint32_t>(hash_of(own.address));
    for (off_t step = 0; step < kRows; step++) {
        own_row_ = static_cast<uint8_t>(1 + (first + step) % (kRows - 1));
        if (auto there = source_in(own_row_); !there || there->address == own.address) break;
    }
    auto row = to_bytes(own);
    if (std::ssize(row) > kRowBytes) return fail("the node's address is too long");
    if (pwrite(file_.get(), row.data(), row.size(), own_row_ * kRowBytes) != std::ssize(row))
        return fail_errno("can't write the directory of sources");
    return {};
}

std::vector<PieceSource> SourceDirectory::add_holder(const PieceId& piece) {
    const uint64_t number = hash_of(piece.content) + piece.offset / pieces::kPieceBytes;
    const auto place = kRows * kRowBytes + static_cast<off_t>(number % kSlots * sizeof(HolderSlot));
    HolderSlot before, after{static_cast<uint32_t>(number / kSlots), {own_row_}};
    if (pread(file_.get(), &before, sizeof before, place) != sizeof before || before.tag != after.tag) before = {};
    size_t others = 0;
    for (auto row : before.rows)
        if (row && row != own_row_ && others < kMaxSources) after.rows.at(++others) = row;
    std::ignore = pwrite(file_.get(), &after, sizeof after, place);
    std::vector<PieceSource> sources;
    for (auto row : std::span(after.rows).subspan(1, others))
        if (auto source = source_in(row))
            sources.push_back({source->address, ticket_for_node(source->ticket, own_row_)});
    return sources;
}

}  // namespace omx
