// Reads an ELF object from a file, from bytes or from a process's memory. It trusts nothing in the object: a damaged
// one, or anything else, simply lacks what is asked for. Of a 32-bit object it knows only the segments and names.
#pragma once
#include <elf.h>

#include <functional>
#include <map>
#include <optional>

#include "protocol/syscalls/guest_memory.h"

namespace omx {

class ElfReader {
public:
    struct Segment {
        uint64_t type, offset, address, bytes;
    };

    // Each source must outlive the reader.
    explicit ElfReader(int file);
    explicit ElfReader(View bytes);
    // A library that glibc's dynamic linker has loaded. Its offsets count from `base`.
    ElfReader(GuestMemory&, uint64_t base);

    // Empty unless all of them can be read.
    template <class T>
    [[nodiscard]] std::vector<T> records(uint64_t offset, size_t count) const {
        std::vector<T> all(count);
        return source_(offset, std::as_writable_bytes(std::span(all))) ? all : std::vector<T>();
    }

    [[nodiscard]] std::optional<Segment> segment(uint32_t type) const;
    [[nodiscard]] std::optional<Elf64_Shdr> section_of_entry_point() const;
    // The offset of a dynamic symbol that the object defines.
    [[nodiscard]] std::optional<uint64_t> symbol(std::string_view name, std::optional<int> type = {}) const;
    // The offset of the value of a note with this name, type and size.
    [[nodiscard]] std::optional<uint64_t> note(std::string_view name, uint32_t type, uint32_t bytes) const;
    // Whether `finds` accepts a piece of the names of the libraries and symbols that the object needs or has. They are
    // separated by NULs, and each name of up to 64 bytes is whole in some piece.
    bool among_dynamic_names(const std::function<bool(std::string_view)>& finds) const;

private:
    using Source = std::function<bool(uint64_t offset, std::span<std::byte>)>;

    ElfReader(Source, std::optional<uint64_t> base);
    template <class Header, class ProgramHeader, class DynamicEntry>
    void read_tables();
    template <class T>
    [[nodiscard]] T record(uint64_t offset) const;
    [[nodiscard]] std::optional<uint64_t> offset_of(uint64_t address) const;
    [[nodiscard]] std::optional<uint64_t> table(int64_t tag) const;
    [[nodiscard]] bool has_name_at(uint64_t offset, std::string_view name) const;
    [[nodiscard]] std::vector<uint32_t> candidates_for(std::string_view name) const;

    Source source_;
    std::optional<uint64_t> base_;  // Only for a loaded library.
    bool is_64_bit_ = false;
    std::vector<Segment> segments_;
    std::map<int64_t, uint64_t> dynamic_;
};

}  // namespace omx
