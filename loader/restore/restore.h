// Rebuilding an image inside a stub. The stub is a tiny static program (loader/stub/) exec'ed under the guest's
// filter; it asks the worker for its plan by a system call number that Linux does not have, maps the plan at an
// address free in the image, and the runner code in it does every operation in order. A tracer sets the registers.
// While a guest is restoring, its worker answers every notification but the two below with CONTINUE, sends no signal,
// and holds the descriptors that it lent to the stub. A stub starts with every signal action at its default (or as the
// guest had it before an exec) and, because the kernel lays out memory by it, with the image's RLIMIT_STACK.
#pragma once
#include "loader/image/image.h"
#include "loader/pages/staging.h"
#include "loader/vdso/leave_vdsos.h"
#include "loader/dump/proc_view.h"
#include "loader/stub/plan.h"
#include "protocol/base/unique_fd.h"
#include <array>
#include <optional>

namespace omx {

// Below 2^30, because a filter for x86-64 takes numbers from there on for x32 calls and kills.
// Stub -> worker. The worker installs Plan::memfd at kPlanFd and Plan::files[i] at kPlanFd + 1 + i (ADDFD, SETFD),
// then answers 0.
constexpr uint32_t kStubWantsPlan = 0x2f6d7801;
// Last call of the runner: everything is in place; args[0] is 0, or -errno with args[1] the index of the operation
// that failed; the stub then exits with 125. After the answer it unmaps the plan and calls rt_sigreturn without a frame.
// The tracer must skip that call, and give the thread its state by write_thread. It has no descriptor open.
constexpr uint32_t kStubReady = 0x2f6d7802;
constexpr int kPlanFd = 3;

// The stub's ELF file, embedded in the binary; the worker writes it to its root as /stub. Readable, so that the guest
// stays dumpable.
View stub_elf();

// What an operation of a plan is for. There may be ten thousand, of which one at most is ever put into words.
struct Doing {
    Doing(const char* its_what, AddressRange its_where = {}) : what(its_what), where(its_where) {}
    std::string text() const;
    const char* what;
    AddressRange where;
};

struct Plan {
    UniqueFd memfd;
    std::vector<int> files;        // borrowed descriptors, in Image::files order, then the node's
    std::vector<UniqueFd> readers; // of shared memory, some of those: what is mapped by them can't become writable
    bool has_island = false;
    uint64_t clocks = 0;                    // where NodeFiles::clocks are mapped; 0: nowhere
    Vdsos vdsos;
    std::vector<AddressRange> ours;         // what the guest will have besides the image's, home's vDSO with it
    uint64_t system_call = 0;               // a system call instruction that stays in it, whatever it unmaps of its own
    uint64_t scratch = 0;                   // a few hundred bytes that only we write to, once its code runs
    AddressRange landing, runner;           // the page that holds those two, and the plan itself
    std::vector<Doing> operations;          // for the error message of kStubReady
};
// What every guest of a node maps besides its image; borrowed descriptors, -1: it doesn't. `island_code`,
// `island_news`: island_file(), and the page shared with the worker; the guest has the island only if nothing of its
// own is or may come to be there. `clocks`: OMX_CLOCK_BYTES that begin with an omx_clock_page; without it this
// machine's clocks are the guest's.
struct NodeFiles { int island_code = -1, island_news = -1, clocks = -1; bool traps_cpuid = false; };
// `files[i]` holds the content of image.files[i]. Of the threads the first is set up. Uses this kernel's vDSO as the
// clock behind ours (see loader/vdso/).
// `in_place`: parts of the image's private anonymous memory that the stub has already, with their contents. `staged` adds more.
Result<Plan> plan_restore(const Image& image, std::span<const int> files, NodeFiles = {},
                          std::span<const AddressRange> in_place = {}, const Unstaging& staged = {});

// Our vDSO with a clock filled in: pointers to the functions of the machine's own vDSO, wherever that lies. A guest that
// has come home has it too, in the place where it has always seen one.
Bytes vdso_with(const omx_clock&, uint32_t kernel_version);
// … and as it was before that. Of anything else, anything else.
Bytes without_clock(Bytes vdso);
// The offset of the omx_clock in our vDSO.
uint64_t clock_in_vdso();
// Room for the machine's own vDSO in the address space of such a guest, apart from where it is now.
std::optional<uint64_t> place_for_vdso(const Image&, uint64_t now, uint64_t bytes);

// What every guest maps as its island's code and stubs.
Result<UniqueFd> island_file();

}  // namespace omx
