#include "loader/os/vdso_symbols.h"
#include "loader/os/elf_reader.h"
#include <algorithm>
#include <sys/auxv.h>

namespace omx {

std::optional<uint64_t> vdso_symbol(View object, std::string_view name) {
    auto offset = ElfReader(object).symbol(name);
    return offset < object.size() ? offset : std::nullopt;
}

std::optional<uint64_t> vdso_version_at(View object) { return ElfReader(object).note("Linux", 0, sizeof(uint32_t)); }

std::optional<uint64_t> system_call_in(View code) {
    constexpr std::byte instruction[] = {std::byte{0x0f}, std::byte{0x05}};
    auto at = std::ranges::search(code, instruction);
    if (at.empty()) return std::nullopt;
    return static_cast<uint64_t>(at.begin() - code.begin());
}

View own_vdso() {
    auto start = reinterpret_cast<const std::byte*>(::getauxval(AT_SYSINFO_EHDR));
    if (!start) return {};
    auto load = ElfReader(View(start, 4096)).segment(PT_LOAD);        // the kernel maps whole pages
    return load ? View(start, load->offset + load->bytes) : View();
}

uint32_t kernel_version() {
    View object = own_vdso();
    auto offset = vdso_version_at(object);
    return offset && *offset < object.size() ? Reader(object.subspan(*offset)).get<uint32_t>() : 0;
}

}  // namespace omx
