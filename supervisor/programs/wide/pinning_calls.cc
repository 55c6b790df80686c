#include "supervisor/programs/wide/pinning_calls.h"

#include <sys/mman.h>

#include <algorithm>

#include "loader/os/elf_reader.h"
#include "loader/procfs/maps.h"
#include "remote/process/records/guest_process_memory.h"

namespace omx {
namespace {

constexpr std::string_view kCallNumber("\xcb\0\0\0", 4);

// Assembly code can put one even among instructions. The magic number alone also occurs in the code of dlopen.
bool embeds_program(std::string_view code) {
    for (auto at = code.find(ELFMAG); at != std::string_view::npos; at = code.find(ELFMAG, at + 1))
        if (code.substr(at, EI_NIDENT).ends_with(std::string(EI_NIDENT - EI_PAD, 0))) return true;
    return false;
}

}  // namespace

std::string_view setup_of_pinning_call(std::string_view code) {
    constexpr unsigned kMoveConstant = 0xb8, kRegisters = 8;
    if (code.size() < kLongestPinningCall || !code.substr(1).starts_with(kCallNumber)) return {};
    const unsigned holder = static_cast<uint8_t>(code[0]) - kMoveConstant;
    if (holder >= kRegisters) return {};
    size_t bytes = 1 + kCallNumber.size();
    // An older glibc goes through another register, and may load the thread's id in between.
    if (code[bytes] == '\x8b' && (code[bytes + 1] == '\xbf' || code[bytes + 1] == '\xbb')) bytes += 6;
    if (holder != 0) {
        if (code[bytes] != '\x89' || static_cast<uint8_t>(code[bytes + 1]) != (0xc0 | holder << 3)) return {};
        bytes += 2;
    }
    return code.substr(0, code.substr(bytes).starts_with("\x0f\x05") ? bytes : 0);
}

FileOffsets pinning_calls_in(int executable) {
    // The C library is linked last, and its code is smaller than this.
    constexpr uint64_t kMostLibraryBytes = 2 << 20;
    const ElfReader program(executable);
    if (program.segment(PT_INTERP)) return {};
    // An executable segment may also hold data, such as a program that this one unpacks, so only sections will do.
    const auto section = program.section_of_entry_point().value_or(Elf64_Shdr{});
    const auto bytes = std::min(section.sh_size, kMostLibraryBytes),
               start = section.sh_offset + section.sh_size - bytes;
    const auto read = program.records<char>(start, bytes);
    const std::string_view code(read.data(), read.size());
    if (embeds_program(code)) return {};
    FileOffsets calls;
    for (auto at = code.find(kCallNumber, 1); at != std::string_view::npos; at = code.find(kCallNumber, at + 1))
        if (!setup_of_pinning_call(code.substr(at - 1)).empty()) calls.push_back(start + at - 1);
    return calls.size() <= kMostPinningCalls ? calls : FileOffsets();
}

std::vector<uint64_t> code_addresses_of(HomePid pid, const FileOffsets& offsets) {
    std::vector<uint64_t> addresses;
    if (offsets.empty()) return addresses;
    const auto maps = maps_of(pid);
    for (auto offset : offsets) {
        auto found = std::ranges::find_if(maps, [offset](const MapsEntry& each) {
            return each.inode && (each.prot & PROT_EXEC) && offset - each.offset < each.end - each.start;
        });
        if (found != maps.end()) addresses.push_back(found->start + offset - found->offset);
    }
    return addresses;
}

void copy_pages_of_pinning_calls(HomePid pid, const FileOffsets& calls) {
    ProcessMemory memory{HomeTid(pid.value)};
    for (auto address : code_addresses_of(pid, calls)) {
        std::array<char, kLongestPinningCall> code{};
        const auto bytes = memory.read_forced(GuestAddr(address), object_bytes(code));
        if (setup_of_pinning_call({code.data(), bytes}).empty()) return;
        if (!memory.write_forced(GuestAddr(address), object_bytes(code))) return;
    }
}

}  // namespace omx
