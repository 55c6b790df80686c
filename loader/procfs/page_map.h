// Reads /proc/PID/pagemap, which tells the state of each page of a process.
#pragma once
#include <optional>

#include "loader/os/address_ranges.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

// These judge the word of one page. An own page is in memory or swapped out, and is neither a file's nor MAP_SHARED.
bool is_own_page(uint64_t word);
// Another process has this anonymous page too. The kernel's page of zeroes looks the same.
bool is_shared_page(uint64_t word);
bool is_exclusive_page(uint64_t word);

// A query for the ioctl PAGEMAP_SCAN, which skips missing page tables. Debian 12's headers lack it.
struct PageScan {
    // Kinds of pages.
    static constexpr uint64_t kTracked = 1, kWritten = 2, kOfFile = 4, kPresent = 8, kSwapped = 16, kZeroPage = 32,
                              kGuard = 256;
    // Flags. With the first, the pages found count as unwritten from now on.
    static constexpr uint64_t kProtect = 1, kFailUnlessTracked = 2;

    uint64_t flags = 0, all_of = 0, none_of = 0, any_of = kPresent | kSwapped;
};

// If the file cannot be opened, each query fails.
class PageMap {
public:
    explicit PageMap(HomeTid);
    explicit PageMap(UniqueFd file) : file_(std::move(file)) {}

    // It fails before Linux 6.7.
    [[nodiscard]] Result<Ranges> scan(const Ranges& within, const PageScan&) const;
    // This works on all kernels, but reads the words of missing page tables too.
    [[nodiscard]] Result<Ranges> select(const Ranges& within, bool (*counts)(uint64_t word)) const;
    // The pages that are in memory or swapped out.
    [[nodiscard]] Result<Ranges> existing(const Ranges& within) const;
    [[nodiscard]] std::optional<uint64_t> word_at(uint64_t address) const;

private:
    UniqueFd file_;
};

}  // namespace omx
