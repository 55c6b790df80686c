#include "loader/os/dynamic_names.h"
#include <algorithm>
#include <cstring>
#include <elf.h>
#include <optional>
#include <unistd.h>
#include <vector>

namespace omx {
namespace {

template <class T>
std::optional<std::vector<T>> read_array(int fd, uint64_t offset, uint64_t count, uint64_t most) {
    if (count > most) return std::nullopt;
    std::vector<T> out(count);
    auto bytes = static_cast<ssize_t>(count * sizeof(T));
    if (pread(fd, out.data(), static_cast<size_t>(bytes), static_cast<off_t>(offset)) != bytes) return std::nullopt;
    return out;
}

struct Place { uint64_t offset = 0, bytes = 0; };

template <class Ehdr, class Phdr, class Dyn>
Place dynamic_names(int fd) {
    constexpr uint64_t most_entries = 4096;
    auto header = read_array<Ehdr>(fd, 0, 1, 1);
    if (!header || header->front().e_phentsize != sizeof(Phdr)) return {};
    auto segments = read_array<Phdr>(fd, header->front().e_phoff, header->front().e_phnum, most_entries);
    if (!segments) return {};
    auto dynamic = std::ranges::find(*segments, uint32_t{PT_DYNAMIC}, &Phdr::p_type);
    if (dynamic == segments->end()) return {};
    auto entries = read_array<Dyn>(fd, dynamic->p_offset, dynamic->p_filesz / sizeof(Dyn), most_entries);
    if (!entries) return {};
    uint64_t address = 0, bytes = 0;
    for (auto& e : *entries) {
        if (e.d_tag == DT_STRTAB) address = e.d_un.d_ptr;
        if (e.d_tag == DT_STRSZ) bytes = e.d_un.d_val;
    }
    for (auto& s : *segments) {
        if (s.p_type != PT_LOAD || address < s.p_vaddr || address - s.p_vaddr >= s.p_filesz) continue;
        return {s.p_offset + (address - s.p_vaddr), bytes};
    }
    return {};
}

}  // namespace

bool among_dynamic_names(int file, const std::function<bool(std::string_view)>& finds) {
    unsigned char ident[EI_NIDENT];
    if (pread(file, ident, sizeof ident, 0) != sizeof ident || memcmp(ident, ELFMAG, SELFMAG) != 0) return false;
    auto names = ident[EI_CLASS] == ELFCLASS64 ? dynamic_names<Elf64_Ehdr, Elf64_Phdr, Elf64_Dyn>(file)
                                               : dynamic_names<Elf32_Ehdr, Elf32_Phdr, Elf32_Dyn>(file);
    constexpr uint64_t most = 64 << 20, overlap = 64;       // a name may lie across two pieces
    char piece[32 << 10];
    for (uint64_t at = 0; at < std::min(names.bytes, most); at += sizeof piece - overlap) {
        auto wanted = std::min(names.bytes - at, sizeof piece);
        auto n = pread(file, piece, wanted, static_cast<off_t>(names.offset + at));
        if (n <= 0) return false;
        if (finds({piece, static_cast<size_t>(n)})) return true;
    }
    return false;
}

}  // namespace omx
