// The changes to a process's memory that lead functions of glibc through checks.S. They are never taken back, and do
// nothing while their switches are zero.
#pragma once
#include "loader/procfs/maps.h"
#include "supervisor/process/tripwires/static_sites.h"

namespace omx {

class LibcPatch {
public:
    // It gives nothing unless the process has one glibc, of 2.34 or later, all of whose functions can be patched.
    static std::optional<LibcPatch> plan(HomeTid, const std::vector<MapsEntry>&);
    // The same for a program that is linked statically. Its reads and waits get no check.
    static std::optional<LibcPatch> plan_static(TraceeMemory&, const std::vector<MapsEntry>&, const Vdsos&);
    static bool has_checks_at(ProcessMemory&, uint64_t page);

    [[nodiscard]] uint64_t page() const { return page_; }
    // By an earlier supervisor, or before a fork or a migration.
    [[nodiscard]] bool is_applied() const { return writes_.empty(); }
    // Whether a thread that goes on at this address would land inside a jump, or behind a look at the switches.
    [[nodiscard]] bool is_in_the_way(uint64_t address) const;
    // Whether the address is in glibc, its dynamic linker or the checks.
    [[nodiscard]] bool covers(uint64_t address) const;
    // The page has been mapped, and no thread runs.
    bool apply(ProcessMemory&) const;

private:
    struct Write {
        uint64_t at = 0;
        Bytes bytes;
    };
    bool find_page(const std::vector<MapsEntry>&, uint64_t libc);
    bool find_applied(ProcessMemory&, const std::vector<uint64_t>& functions);
    bool plan_writes(ProcessMemory&, const std::vector<uint64_t>& functions);
    bool plan_fortified_read(ProcessMemory&, uint64_t libc, uint64_t read);
    bool plan_site(const StaticSite&, size_t entry_number);

    uint64_t page_ = 0;
    std::vector<AddressRange> libc_ranges_;
    std::vector<Write> writes_;  // The page comes first.
};

}  // namespace omx
