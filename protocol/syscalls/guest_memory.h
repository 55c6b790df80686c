// A guest's memory as seen by whoever serves its calls: two vectored-like primitives and a check. The worker's
// version uses process_vm_readv/writev; tests use a plain in-process one. No operation blocks or throws.
#pragma once
#include "protocol/base/bytes.h"
#include "protocol/base/types.h"

#include <optional>

namespace omx {

struct MemoryPiece {
    GuestAddr to;
    View bytes;
};

class GuestMemory {
public:
    virtual ~GuestMemory() = default;
    // Reads up to out.size() bytes from `from`; returns how many leading bytes are readable (0: none).
    virtual size_t read(GuestAddr from, std::span<std::byte> out) = 0;
    // Writes; returns how many leading bytes could be written.
    virtual size_t write(GuestAddr to, View in) = 0;
    // Writes them in order, and returns how many leading pieces could be written whole.
    virtual size_t write_pieces(std::span<const MemoryPiece> pieces) {
        size_t done = 0;
        while (done < pieces.size() && write(pieces[done].to, pieces[done].bytes) == pieces[done].bytes.size()) ++done;
        return done;
    }
    // How many leading bytes of [at, at + bytes) a write would reach, without touching them (PROCMAP_QUERY).
    virtual size_t writable(GuestAddr at, size_t bytes) = 0;
};

// They can be written unless the object is const.
template <class T> auto object_bytes(T& object) {
    if constexpr (std::is_const_v<T>) return std::as_bytes(std::span(&object, 1));
    else return std::as_writable_bytes(std::span(&object, 1));
}

// All of it, or false.
template <class T> bool read_object(GuestMemory& memory, uint64_t at, T& into) {
    return memory.read(GuestAddr(at), object_bytes(into)) == sizeof into;
}
template <class T> bool write_object(GuestMemory& memory, uint64_t at, const T& from) {
    return memory.write(GuestAddr(at), object_bytes(from)) == sizeof from;
}
template <class T> std::optional<T> read_at(GuestMemory& memory, uint64_t at) {
    T value{};
    return read_object(memory, at, value) ? std::optional(value) : std::nullopt;
}
// Does nothing at a null address, or if the object cannot be read.
template <class T> void change_in(GuestMemory& memory, uint64_t at, const auto& change) {
    T value{};
    if (!at || !read_object(memory, at, value)) return;
    change(value);
    write_object(memory, at, value);
}

}  // namespace omx
