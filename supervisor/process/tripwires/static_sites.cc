#include "supervisor/process/tripwires/static_sites.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/blobs.h"
#include "loader/image/image_check.h"
#include "loader/os/vdso_symbols.h"
#include "supervisor/process/tripwires/prologue.h"

namespace omx {
namespace {

using namespace std::string_view_literals;

// The check of times announces every call.
constexpr std::array<std::pair<uint32_t, std::string_view>, 5> kCheckOfCall{{{SYS_getrusage, "getrusage"},
                                                                             {SYS_times, "times"},
                                                                             {SYS_seccomp, "times"},
                                                                             {SYS_clock_gettime, "clock_gettime"},
                                                                             {SYS_prctl, "prctl"}}};
constexpr auto kSyscallInstruction = "\x0f\x05"sv;

void for_each_match(std::string_view text, std::string_view pattern, const std::function<void(size_t)>& visit) {
    for (auto at = text.find(pattern); at != std::string_view::npos; at = text.find(pattern, at + 1)) visit(at);
}

class SiteSearch {
public:
    SiteSearch(TraceeMemory& memory, const Vdsos& vdsos) : memory_(memory), vdsos_(vdsos) {}

    void search_code(uint64_t start, std::string_view code) {
        constexpr auto kSyscallFunction =
            "\x48\x89\xf8\x48\x89\xf7\x48\x89\xd6\x48\x89\xca\x4d\x89\xc2\x4d\x89\xc8\x4c\x8b\x4c\x24\x08\x0f\x05"sv;
        constexpr size_t kTwoMoves = 6;
        for_each_match(code, kSyscallFunction,
                       [&](size_t at) { add(start + at, "syscall", code.substr(at, kTwoMoves)); });
        for_each_match(code, kSyscallInstruction, [&](size_t at) { look_before_call(start, code, at); });
    }

    void search_data(uint64_t start, std::string_view data) {
        is_glibc_ |= data.contains("GLIBC_TUNABLES");
        // A read has no check here, so a program that names its stat file or its directory in /proc keeps stopping.
        for_each_match(data, "/stat\0"sv, [&](size_t at) { has_other_way_ |= !data.substr(0, at).ends_with("/proc"); });
        for (auto path : {"/proc/self\0"sv, "/proc/self/\0"sv, "/proc/self/%"sv, "/proc/%d\0"sv, "/proc/%d/%"sv})
            has_other_way_ |= data.contains(path);
        for (size_t at = 0; at < data.size(); at += sizeof(uint64_t)) {
            uint64_t word = 0;
            std::memcpy(&word, &data[at], sizeof word);
            if (!leads_to_clock(word)) continue;
            sites_.push_back({.at = start + at, .check = "clock_gettime", .vdso_target = word});
            clock_pointers_++;
        }
    }

    [[nodiscard]] std::vector<StaticSite> sites() const {
        return is_glibc_ && clock_pointers_ == 1 && !has_other_way_ ? sites_ : std::vector<StaticSite>();
    }

private:
    void add(uint64_t at, std::string_view check, std::string_view displaced) {
        auto bytes = std::as_bytes(std::span(displaced));
        sites_.push_back({at, check, Bytes(bytes.begin(), bytes.end())});
    }

    // Only a move into eax directly before the call is surely an instruction, and surely belongs to that call.
    void look_before_call(uint64_t start, std::string_view code, size_t call) {
        constexpr size_t kReach = 48;
        constexpr char kMoveToEax = '\xb8', kOperandRax = '\xc0', kPrefixOfR8 = '\x41';
        auto before = code.substr(call - std::min(call, kReach), std::min(call, kReach));
        if (auto earlier = before.rfind(kSyscallInstruction); earlier != std::string_view::npos)
            before.remove_prefix(earlier);
        for (const auto& [number, check] : kCheckOfCall) {
            std::string operand(sizeof number, '\0');
            std::memcpy(operand.data(), &number, sizeof number);
            auto move = kMoveToEax + operand;
            if (before.ends_with(move) && !before.ends_with(kPrefixOfR8 + move))
                add(start + call - move.size(), check, move);
            else
                has_other_way_ |= before.contains(move) || before.contains(kOperandRax + operand);
        }
    }

    // In the copy of another kernel's vDSO, which lies behind ours, the function is a jump to ours.
    bool leads_to_clock(uint64_t address) {
        constexpr uint64_t kMostCopyBytes = 8 * kPage;
        static const auto in_ours = vdso_symbol(our_vdso(), "__vdso_clock_gettime").value_or(0);
        static const auto in_machines = vdso_symbol(own_vdso(), "__vdso_clock_gettime").value_or(0);
        if (vdsos_.machines.start && address == vdsos_.machines.start + in_machines) return true;
        if (!vdsos_.ours.start) return false;
        uint64_t ours = vdsos_.ours.start + in_ours;
        if (address - vdsos_.ours.end >= kMostCopyBytes) return address == ours;
        Bytes found(kJumpBytes);
        return memory_.read(GuestAddr(address), found) == found.size() && found == encode_jump(address, ours);
    }

    TraceeMemory& memory_;
    const Vdsos& vdsos_;
    std::vector<StaticSite> sites_;
    size_t clock_pointers_ = 0;
    bool is_glibc_ = false, has_other_way_ = false;
};

}  // namespace

std::vector<MapsEntry> static_program_in(const std::vector<MapsEntry>& maps, const TraceeMemory& memory) {
    constexpr uint64_t kMostBytes = 64 << 20;
    auto is_code = [](const MapsEntry& each) { return each.inode && (each.prot & PROT_EXEC); };
    auto code = std::ranges::find_if(maps, is_code);
    std::vector<MapsEntry> program;
    if (code == maps.end()) return program;
    uint64_t bytes = 0;
    for (const auto& mapping : maps) {
        if (mapping.id() == code->id()) {
            program.push_back(mapping);
            bytes += mapping.end - mapping.start;
        } else if (is_code(mapping)) {
            return {};
        }
    }
    if (bytes > kMostBytes || memory.is_served(GuestAddr(code->start), code->end - code->start)) return {};
    return program;
}

std::vector<StaticSite> find_static_sites(TraceeMemory& memory, const std::vector<MapsEntry>& program,
                                          const Vdsos& vdsos) {
    SiteSearch search(memory, vdsos);
    for (const auto& mapping : program) {
        std::string bytes(mapping.end - mapping.start, '\0');
        if (memory.read(GuestAddr(mapping.start), std::as_writable_bytes(std::span(bytes))) != bytes.size()) return {};
        if (mapping.prot & PROT_EXEC) search.search_code(mapping.start, bytes);
        search.search_data(mapping.start, bytes);
    }
    return search.sites();
}

}  // namespace omx
