#include "supervisor/process/tripwires/libc_patch.h"

#include <sys/mman.h>

#include <algorithm>

#include "loader/image/image_check.h"
#include "loader/os/address_gaps.h"
#include "loader/os/elf_reader.h"
#include "supervisor/process/tripwires/layout.h"
#include "supervisor/process/tripwires/prologue.h"

extern "C" const std::byte omx_tripwire_start[], omx_tripwire_end[];

namespace omx {
namespace {

// In the order of the entries in checks.S. The rest of glibc makes these calls through them, and its waitid asks for no
// usage.
constexpr std::array kFunctions{"read",      "__read_nocancel", "pread64", "readv",         "preadv64", "preadv64v2",
                                "getrusage", "times",           "wait4",   "clock_gettime", "prctl",    "syscall"};

View checks_code() { return {&omx_tripwire_start[0], &omx_tripwire_end[0]}; }

bool memory_holds(ProcessMemory& memory, uint64_t at, View expected) {
    Bytes found(expected.size());
    return memory.read(GuestAddr(at), found) == found.size() && std::ranges::equal(found, expected);
}

std::optional<uint64_t> find_body(ProcessMemory& memory, uint64_t library, std::string_view name) {
    constexpr uint32_t kEndbr64 = 0xfa1e0ff3;
    uint32_t first = 0;
    auto offset = ElfReader(memory, library).symbol(name, STT_FUNC);
    if (!offset || !read_object(memory, library + *offset, first)) return std::nullopt;
    return library + *offset + (first == kEndbr64 ? sizeof first : 0);
}

// Gives the places for the jumps, or none.
std::vector<uint64_t> find_functions(ProcessMemory& memory, uint64_t base) {
    // Before 2.34, libpthread has a read of its own.
    if (!find_body(memory, base, "pthread_create")) return {};
    std::vector<uint64_t> functions;
    for (const auto* name : kFunctions) {
        auto at = find_body(memory, base, name);
        if (!at) return {};
        functions.push_back(*at);
    }
    return functions;
}

// The head of each entry in checks.S compares, skips and calls.
uint64_t offset_of_check(std::string_view function) {
    constexpr size_t kCallEnd = 14;
    auto number = static_cast<size_t>(std::ranges::find(kFunctions, function) - kFunctions.begin());
    auto call_end = number * OMX_TRIPWIRE_ENTRY_BYTES + kCallEnd;
    return call_end + Reader(checks_code().subspan(call_end - sizeof(uint32_t))).get<uint32_t>();
}

}  // namespace

std::optional<LibcPatch> LibcPatch::plan_static(TraceeMemory& memory, const std::vector<MapsEntry>& maps,
                                                const Vdsos& vdsos) {
    auto program = static_program_in(maps, memory);
    if (program.empty()) return std::nullopt;
    LibcPatch patch;
    patch.libc_ranges_ = {{program.front().start, program.back().end}};
    AddressGaps gaps;
    for (const auto& mapping : maps) {
        gaps.take(mapping.start, mapping.end);
        if (!mapping.inode && (mapping.prot & PROT_EXEC) && has_checks_at(memory, mapping.end - kPage)) {
            patch.page_ = mapping.end - kPage;
            return patch;
        }
    }
    // Its heap grows above it.
    patch.page_ = gaps.highest(1 << 20, program.front().start, 2 * kPage).value_or(0);
    auto sites = find_static_sites(memory, program, vdsos);
    if (!patch.page_ || sites.empty() || sites.size() > kFunctions.size()) return std::nullopt;
    patch.writes_.push_back({patch.page_, Bytes(checks_code().begin(), checks_code().end())});
    for (size_t i = 0; i < sites.size(); i++)
        if (!patch.plan_site(sites[i], i)) return std::nullopt;
    return patch;
}

// In the middle of a function, the red zone below the stack pointer may be in use.
bool LibcPatch::plan_site(const StaticSite& site, size_t entry_number) {
    const uint64_t offset = entry_number * OMX_TRIPWIRE_ENTRY_BYTES, entry = page_ + offset;
    Bytes code;
    Writer out(code);
    auto put = [&](std::initializer_list<uint8_t> bytes) { out.raw(bytes.begin(), bytes.size()); };
    auto put_distance = [&](uint64_t target, size_t bytes_behind) {
        out.put(static_cast<uint32_t>(target - (entry + code.size() + sizeof(uint32_t) + bytes_behind)));
    };
    put({0x48, 0x8d, 0x64, 0x24, 0x80});  // lea -128(%rsp), %rsp
    put({0x83, 0x3d});                    // cmpl $0, OWNER
    put_distance(page_ + OMX_TRIPWIRE_SWITCHES, 1);
    put({0, 0x74, 0x05, 0xe8});  // je 1f; call CHECK
    put_distance(page_ + offset_of_check(site.check), 0);
    put({0x48, 0x8d, 0xa4, 0x24, 0x80, 0, 0, 0});  // 1: lea 128(%rsp), %rsp
    Write change{site.at, {}};
    if (site.vdso_target) {
        put({0xff, 0x25, 0, 0, 0, 0});  // jmp *0(%rip)
        out.put(site.vdso_target);
        Writer(change.bytes).put(entry);
    } else {
        auto jump = encode_jump(site.at, entry);
        if (!jump) return false;
        out.raw(site.displaced.data(), site.displaced.size());
        put({0xe9});
        put_distance(site.at + site.displaced.size(), 0);
        change.bytes = std::move(*jump);
        change.bytes.resize(site.displaced.size(), std::byte{0xcc});
    }
    std::ranges::copy(code, &writes_.front().bytes[offset]);
    writes_.push_back(std::move(change));
    return true;
}

std::optional<LibcPatch> LibcPatch::plan(HomeTid tid, const std::vector<MapsEntry>& maps) {
    LibcPatch patch;
    std::vector<uint64_t> bases;
    for (const auto& mapping : maps) {
        const bool is_libc = mapping.path.contains("/libc.so.6");
        if (is_libc && mapping.offset == 0) bases.push_back(mapping.start);
        if (is_libc || mapping.path.contains("/ld-linux-x86-64.so"))
            patch.libc_ranges_.push_back({mapping.start, mapping.end});
    }
    if (bases.size() != 1 || TraceeMemory(tid).is_served(GuestAddr(bases[0]), 1)) return std::nullopt;
    ProcessMemory memory(tid);
    auto functions = find_functions(memory, bases[0]);
    if (functions.empty()) return std::nullopt;
    if (patch.find_applied(memory, functions) ||
        (patch.find_page(maps, bases[0]) && patch.plan_writes(memory, functions) &&
         patch.plan_fortified_read(memory, bases[0], functions[0])))
        return patch;
    return std::nullopt;
}

bool LibcPatch::has_checks_at(ProcessMemory& memory, uint64_t page) {
    constexpr size_t kEntriesBytes = kFunctions.size() * OMX_TRIPWIRE_ENTRY_BYTES;
    return memory_holds(memory, page + kEntriesBytes, checks_code().subspan(kEntriesBytes));
}

// The kernel maps downwards from the dynamic linker, so the room above it is no hole that the program counts on. But a
// program that has started on a node has its libraries far from there.
bool LibcPatch::find_page(const std::vector<MapsEntry>& maps, uint64_t libc) {
    constexpr uint64_t kNear = 1 << 30;
    const uint64_t top = libc_ranges_.back().end;
    AddressGaps gaps;
    for (const auto& mapping : maps) gaps.take(mapping.start, mapping.end);
    page_ = gaps.lowest(top - libc < kNear ? top : libc, kUserEnd, 2 * kPage).value_or(0);
    return page_ != 0;
}

bool LibcPatch::find_applied(ProcessMemory& memory, const std::vector<uint64_t>& functions) {
    int32_t distance = 0;
    if (!read_object(memory, functions[0] + 1, distance)) return false;
    page_ = functions[0] + kJumpBytes + static_cast<uint64_t>(int64_t{distance});
    for (size_t i = 0; i < functions.size(); i++) {
        auto jump = encode_jump(functions[i], page_ + i * OMX_TRIPWIRE_ENTRY_BYTES);
        if (!jump || !memory_holds(memory, functions[i], *jump)) return false;
    }
    return has_checks_at(memory, page_);
}

bool LibcPatch::plan_writes(ProcessMemory& memory, const std::vector<uint64_t>& functions) {
    constexpr std::byte kInt3{0xcc};
    writes_.push_back({page_, Bytes(checks_code().begin(), checks_code().end())});
    for (size_t i = 0; i < functions.size(); i++) {
        const uint64_t entry = page_ + i * OMX_TRIPWIRE_ENTRY_BYTES, room = entry + OMX_TRIPWIRE_HEAD_BYTES;
        std::array<std::byte, OMX_TRIPWIRE_ENTRY_BYTES - OMX_TRIPWIRE_HEAD_BYTES - kJumpBytes> code{};
        auto moved = read_object(memory, functions[i], code) ? move_prologue(code, functions[i], room) : std::nullopt;
        if (!moved) return false;
        auto jump = encode_jump(functions[i], entry);
        auto back = encode_jump(room + moved->size(), functions[i] + moved->size());
        if (!jump || !back) return false;
        std::ranges::copy(*back, std::ranges::copy(*moved, &writes_.front().bytes[room - page_]).out);
        jump->resize(moved->size(), kInt3);
        writes_.push_back({functions[i], std::move(*jump)});
    }
    return true;
}

// In glibc 2.34 it makes the call itself. It gets the jump to read that it has in 2.36.
bool LibcPatch::plan_fortified_read(ProcessMemory& memory, uint64_t libc, uint64_t read) {
    std::array<std::byte, 16> code{};
    auto body = find_body(memory, libc, "__read_chk");
    if (!body || !read_object(memory, *body, code)) return false;
    auto own = find_own_read(code);
    if (!own) return true;
    auto jump = encode_jump(*body + own->at, read);
    if (!jump || !own->is_tail_call) return false;
    writes_.push_back({*body + own->at, std::move(*jump)});
    return true;
}

bool LibcPatch::is_in_the_way(uint64_t address) const {
    auto is_inside = [&](const Write& each) { return each.at < address && address < each.at + each.bytes.size(); };
    return address - page_ < kPage || std::ranges::any_of(writes_, is_inside);
}

bool LibcPatch::covers(uint64_t address) const {
    auto is_inside = [&](const AddressRange& each) { return each.start <= address && address < each.end; };
    return address - page_ < kPage || std::ranges::any_of(libc_ranges_, is_inside);
}

bool LibcPatch::apply(ProcessMemory& memory) const {
    return std::ranges::all_of(writes_,
                               [&](auto& each) { return memory.write_forced(GuestAddr(each.at), each.bytes); });
}

}  // namespace omx
