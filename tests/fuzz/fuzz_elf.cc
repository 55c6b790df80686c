// Feeds broken ELF objects to their reader. fuzz_elf SECONDS [SEED]
#include "loader/blobs.h"
#include "loader/os/elf_reader.h"
#include "loader/os/vdso_symbols.h"
#include "tests/fuzz/mutate.h"

using namespace omx;

int main(int argc, char** argv) {
    fuzz::Session session(argc, argv);
    auto& random = session.random;
    const std::array objects{own_vdso(), our_vdso(), wide_library(), ucx_library()};
    const std::array<uint64_t, 8> words{0, 1, 4096, 4097, UINT16_MAX, UINT32_MAX, INT64_MAX, UINT64_MAX};
    auto nasty = [&](fuzz::Random& from) { return from() % 2 ? from() : words.at(from() % words.size()); };
    size_t runs = 0, symbols = 0;
    for (; session.goes_on(); runs++) {
        const auto object = objects.at(random() % objects.size());
        Bytes bytes(object.begin(), object.end());
        // Most changes of length would spoil all offsets at once. The tables are near the start.
        for (auto changes = random() % 20; changes > 0; changes--) {
            auto at = random() % ((random() % 2 ? 1024 : bytes.size()) - sizeof(uint64_t));
            auto word = nasty(random);
            std::memcpy(&bytes[at], &word, size_t{1} << random() % 4);
        }
        if (random() % 4 == 0) fuzz::mutate(bytes, random, 1, nasty);
        if (bytes.size() > EI_CLASS && random() % 8 == 0) bytes[EI_CLASS] = std::byte{ELFCLASS32};
        const ElfReader reader{View(bytes)};
        std::ignore = reader.section_of_entry_point();
        std::ignore = reader.note("Linux", 0, sizeof(uint32_t));
        reader.among_dynamic_names([](std::string_view names) { return names.contains("no such name"); });
        const auto offset = vdso_symbol(bytes, "__vdso_time");
        if (offset && *offset >= bytes.size()) return std::printf("a symbol lies outside its object\n"), 1;
        symbols += offset.has_value();
    }
    std::printf("%zu objects, %zu symbols\n", runs, symbols);
    return 0;
}
