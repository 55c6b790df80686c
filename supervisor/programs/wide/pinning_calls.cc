#include "supervisor/programs/wide/pinning_calls.h"

#include <elf.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>

#include "loader/os/local_files.h"
#include "loader/procfs/maps.h"

namespace omx {
namespace {

constexpr std::string_view kCallNumber("\xcb\0\0\0", 4);

// It is empty unless all of them can be read.
template <class T>
std::vector<T> records_at(int file, uint64_t offset, size_t count) {
    std::vector<T> records(count);
    const size_t bytes = count * sizeof(T);
    if (pread(file, records.data(), bytes, static_cast<off_t>(offset)) != static_cast<ssize_t>(bytes)) records.clear();
    return records;
}

// An executable segment may also hold data, such as a program that this one unpacks, so only sections will do.
Elf64_Shdr text_of_static_program(int file) {
    const auto headers = records_at<Elf64_Ehdr>(file, 0, 1);
    if (headers.empty()) return {};
    const auto& header = headers.front();
    if (memcmp(&header, ELFMAG, SELFMAG) != 0 || header.e_ident[EI_CLASS] != ELFCLASS64) return {};
    if (std::ranges::count(records_at<Elf64_Phdr>(file, header.e_phoff, header.e_phnum), PT_INTERP,
                           &Elf64_Phdr::p_type))
        return {};
    for (const auto& section : records_at<Elf64_Shdr>(file, header.e_shoff, header.e_shnum))
        if ((section.sh_flags & SHF_EXECINSTR) && header.e_entry - section.sh_addr < section.sh_size) return section;
    return {};
}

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
    const auto section = text_of_static_program(executable);
    const auto bytes = std::min(section.sh_size, kMostLibraryBytes),
               start = section.sh_offset + section.sh_size - bytes;
    const auto read = records_at<char>(executable, start, bytes);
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
    if (calls.empty()) return;
    const UniqueFd memory(open(fmt::format("/proc/{}/mem", pid.value).c_str(), O_RDWR | O_CLOEXEC));
    for (auto address : code_addresses_of(pid, calls)) {
        const auto code = records_at<char>(memory.get(), address, kLongestPinningCall);
        if (setup_of_pinning_call({code.data(), code.size()}).empty()) return;
        if (pwrite(memory.get(), code.data(), code.size(), static_cast<off_t>(address)) < 0) return;
    }
}

}  // namespace omx
