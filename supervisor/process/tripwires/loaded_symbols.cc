#include "supervisor/process/tripwires/loaded_symbols.h"

#include <elf.h>

namespace omx {
namespace {

// It bounds the walks through tables that the process may have overwritten.
constexpr uint64_t kMostEntries = 128;

}  // namespace

LoadedSymbols::LoadedSymbols(ProcessMemory& memory, uint64_t base) : memory_(memory), base_(base) {
    Elf64_Ehdr header{};
    if (!read_object(memory, base, header) || header.e_ident[EI_CLASS] != ELFCLASS64) return;
    for (uint64_t i = 0; i < header.e_phnum && i < kMostEntries; i++) {
        Elf64_Phdr segment{};
        if (read_object(memory, base + header.e_phoff + i * sizeof segment, segment) && segment.p_type == PT_DYNAMIC)
            read_dynamic_section(base + segment.p_vaddr);
    }
}

// The dynamic linker has made its addresses absolute.
void LoadedSymbols::read_dynamic_section(uint64_t at) {
    struct {
        uint64_t tag, address;
    } entry{};
    for (uint64_t i = 0; i < kMostEntries && read_object(memory_, at + i * sizeof entry, entry) && entry.tag; i++) {
        if (entry.tag == DT_GNU_HASH) hashes_ = entry.address;
        if (entry.tag == DT_SYMTAB) symbols_ = entry.address;
        if (entry.tag == DT_STRTAB) names_ = entry.address;
    }
}

std::optional<uint64_t> LoadedSymbols::function(std::string_view name) const {
    struct {
        uint32_t buckets, first_symbol, filter_words, filter_shift;
    } table{};
    if (hashes_ < base_ || !read_object(memory_, hashes_, table) || table.buckets == 0) return std::nullopt;
    uint32_t hash = 5381, first = 0, link = 0;
    for (char letter : name) hash = hash * 33 + static_cast<uint8_t>(letter);
    const uint64_t buckets = hashes_ + sizeof table + table.filter_words * sizeof(uint64_t);
    const uint64_t chains = buckets + table.buckets * sizeof first;
    if (!read_object(memory_, buckets + hash % table.buckets * sizeof first, first) || first == 0) return std::nullopt;
    for (uint64_t i = first; i < first + kMostEntries && !(link & 1); i++) {
        Elf64_Sym symbol{};
        if (!read_object(memory_, chains + (i - table.first_symbol) * sizeof link, link)) break;
        if ((link | 1) != (hash | 1) || !read_object(memory_, symbols_ + i * sizeof symbol, symbol)) continue;
        std::string found(name.size() + 1, '?');
        memory_.read(GuestAddr(names_ + symbol.st_name), std::as_writable_bytes(std::span(found)));
        if (found.starts_with(name) && found.back() == '\0' && ELF64_ST_TYPE(symbol.st_info) == STT_FUNC)
            return base_ + symbol.st_value;
    }
    return std::nullopt;
}

}  // namespace omx
