#include "loader/os/elf_reader.h"

#include <unistd.h>

#include <algorithm>

namespace omx {
namespace {

// It bounds the allocations and the walks whose length the object dictates.
constexpr uint32_t kMostElfEntries = 4096;

}  // namespace

ElfReader::ElfReader(int file)
    : ElfReader(
          [file](uint64_t offset, std::span<std::byte> into) {
              return pread(file, into.data(), into.size(), static_cast<off_t>(offset)) == std::ssize(into);
          },
          std::nullopt) {}

ElfReader::ElfReader(View bytes)
    : ElfReader(
          [bytes](uint64_t offset, std::span<std::byte> into) {
              if (offset > bytes.size() || into.size() > bytes.size() - offset) return false;
              std::ranges::copy(bytes.subspan(offset, into.size()), into.begin());
              return true;
          },
          std::nullopt) {}

ElfReader::ElfReader(GuestMemory& memory, uint64_t base)
    : ElfReader([&memory, base](uint64_t offset,
                                auto into) { return memory.read(GuestAddr(base + offset), into) == into.size(); },
                base) {}

// All zeroes if it cannot be read.
template <class T>
T ElfReader::record(uint64_t offset) const {
    T value{};
    return source_(offset, object_bytes(value)) ? value : T{};
}

ElfReader::ElfReader(Source source, std::optional<uint64_t> base) : source_(std::move(source)), base_(base) {
    const auto identity = record<std::array<char, EI_NIDENT>>(0);
    if (std::string_view(identity.data(), SELFMAG) != ELFMAG) return;
    is_64_bit_ = identity[EI_CLASS] == ELFCLASS64;
    if (is_64_bit_)
        read_tables<Elf64_Ehdr, Elf64_Phdr, Elf64_Dyn>();
    else
        read_tables<Elf32_Ehdr, Elf32_Phdr, Elf32_Dyn>();
}

template <class Header, class ProgramHeader, class DynamicEntry>
void ElfReader::read_tables() {
    const auto header = record<Header>(0);
    if (header.e_phentsize != sizeof(ProgramHeader) || header.e_phnum > kMostElfEntries) return;
    for (const auto& each : records<ProgramHeader>(header.e_phoff, header.e_phnum))
        segments_.push_back({each.p_type, base_ ? each.p_vaddr : each.p_offset, each.p_vaddr, each.p_filesz});
    const auto dynamic = segment(PT_DYNAMIC);
    if (!dynamic || dynamic->bytes / sizeof(DynamicEntry) > kMostElfEntries) return;
    for (const auto& entry : records<DynamicEntry>(dynamic->offset, dynamic->bytes / sizeof(DynamicEntry))) {
        if (entry.d_tag == DT_NULL) break;
        dynamic_[entry.d_tag] = entry.d_un.d_val;
    }
}

std::optional<ElfReader::Segment> ElfReader::segment(uint32_t type) const {
    auto found = std::ranges::find(segments_, type, &Segment::type);
    return found == segments_.end() ? std::nullopt : std::optional(*found);
}

std::optional<uint64_t> ElfReader::offset_of(uint64_t address) const {
    for (const auto& each : segments_)
        if (each.type == PT_LOAD && address - each.address < each.bytes) return each.offset + (address - each.address);
    return std::nullopt;
}

// The dynamic linker has made the addresses of these tables absolute.
std::optional<uint64_t> ElfReader::table(int64_t tag) const {
    return dynamic_.contains(tag) ? offset_of(dynamic_.at(tag) - base_.value_or(0)) : std::nullopt;
}

bool ElfReader::has_name_at(uint64_t offset, std::string_view name) const {
    const auto found = records<char>(offset, name.size() + 1);
    return !found.empty() && found.back() == '\0' && std::string_view(found.data(), name.size()) == name;
}

std::optional<Elf64_Shdr> ElfReader::section_of_entry_point() const {
    const auto header = is_64_bit_ ? record<Elf64_Ehdr>(0) : Elf64_Ehdr{};
    for (const auto& section : records<Elf64_Shdr>(header.e_shoff, header.e_shnum))
        if ((section.sh_flags & SHF_EXECINSTR) && header.e_entry - section.sh_addr < section.sh_size) return section;
    return std::nullopt;
}

// The indices of the symbols whose hash fits. The old hash table, which a vDSO may have alone, only gives their number.
std::vector<uint32_t> ElfReader::candidates_for(std::string_view name) const {
    std::vector<uint32_t> indices;
    const auto hashes = table(DT_GNU_HASH), old_hashes = table(DT_HASH);
    if (!hashes) {
        const auto count = old_hashes ? record<uint32_t>(*old_hashes + sizeof(uint32_t)) : 0;
        for (uint32_t i = 0; i < std::min(count, kMostElfEntries); i++) indices.push_back(i);
        return indices;
    }
    const auto head = record<std::array<uint32_t, 4>>(*hashes);
    const auto [bucket_count, first_symbol, filter_words, filter_shift] = head;
    if (bucket_count == 0) return indices;
    uint32_t hash = 5381;
    for (char letter : name) hash = hash * 33 + static_cast<uint8_t>(letter);
    const uint64_t buckets = *hashes + sizeof head + filter_words * sizeof(uint64_t);
    const uint64_t chains = buckets + bucket_count * sizeof(uint32_t);
    const auto first = record<uint32_t>(buckets + hash % bucket_count * sizeof(uint32_t));
    // A link is a symbol's hash, with the lowest bit set at the end of its chain.
    for (uint32_t i = first; first != 0 && i - first < kMostElfEntries; i++) {
        const auto link = record<uint32_t>(chains + (i - first_symbol) * sizeof(uint32_t));
        if ((link | 1) == (hash | 1)) indices.push_back(i);
        if (link & 1) break;
    }
    return indices;
}

std::optional<uint64_t> ElfReader::symbol(std::string_view name, std::optional<int> type) const {
    const auto symbols = table(DT_SYMTAB), names = table(DT_STRTAB);
    if (!is_64_bit_ || !symbols || !names) return std::nullopt;
    for (auto index : candidates_for(name)) {
        const auto found = record<Elf64_Sym>(*symbols + index * sizeof(Elf64_Sym));
        if (found.st_shndx == SHN_UNDEF || (type && ELF64_ST_TYPE(found.st_info) != *type)) continue;
        if (has_name_at(*names + found.st_name, name)) return offset_of(found.st_value);
    }
    return std::nullopt;
}

std::optional<uint64_t> ElfReader::note(std::string_view name, uint32_t type, uint32_t bytes) const {
    const auto notes = segment(PT_NOTE).value_or(Segment{});
    auto padded = [](uint64_t size) { return (size + 3) / 4 * 4; };
    for (uint64_t at = notes.offset, count = 0; at - notes.offset < notes.bytes && count < kMostElfEntries; count++) {
        const auto head = record<Elf64_Nhdr>(at);
        const uint64_t value = at + sizeof head + padded(head.n_namesz);
        if (head.n_type == type && head.n_descsz == bytes && has_name_at(at + sizeof head, name)) return value;
        at = value + padded(head.n_descsz);
    }
    return std::nullopt;
}

bool ElfReader::among_dynamic_names(const std::function<bool(std::string_view)>& finds) const {
    constexpr uint64_t kMostBytes = 64 << 20, kOverlap = 64;
    const auto names = table(DT_STRTAB);
    if (!names || !dynamic_.contains(DT_STRSZ)) return false;
    const uint64_t bytes = std::min(dynamic_.at(DT_STRSZ), kMostBytes);
    std::array<char, 32 << 10> buffer;
    for (uint64_t at = 0; at < bytes; at += buffer.size() - kOverlap) {
        const std::span piece(buffer.data(), std::min(bytes - at, buffer.size()));
        if (!source_(*names + at, std::as_writable_bytes(piece))) return false;
        if (finds({piece.data(), piece.size()})) return true;
    }
    return false;
}

}  // namespace omx
