#include "supervisor/links/group/supervisor_table.h"
#include "loader/os/mount_kinds.h"

#include <sys/mman.h>

namespace omx {
namespace {

constexpr std::string_view kNoTable = "there is no memory for another supervisor";

}  // namespace

// The zeroes of a new file are its initial state.
struct SupervisorTable::Shared {
    std::atomic<uint64_t> reserved;
    std::atomic<bool> may_have_file_server;
    std::atomic<uint32_t> most_cpus;
    std::array<SupervisorRow, kMaxRows> rows;
};

void SharedText::set(std::string_view text) { bytes_.at(text.copy(bytes_.data(), bytes_.size() - 1)) = '\0'; }

std::string SharedText::get() const { return {bytes_.data(), strnlen(bytes_.data(), bytes_.size())}; }

void SupervisorTable::Unmap::operator()(Shared* shared) const {
    share_file_server_flag(nullptr);
    munmap(shared, sizeof *shared);
}

Result<SupervisorTable> SupervisorTable::create() {
    UniqueFd file(memfd_create("omxsup-supervisors", MFD_CLOEXEC));
    if (!file || ftruncate(file.get(), sizeof(Shared)) < 0) return fail_errno(kNoTable);
    auto table = open(std::move(file));
    if (table) OMX_TRY(table->reserve());
    return table;
}

Result<SupervisorTable> SupervisorTable::open(UniqueFd file) {
    void* memory = mmap(nullptr, sizeof(Shared), PROT_READ | PROT_WRITE, MAP_SHARED, file.get(), 0);
    if (memory == MAP_FAILED) return fail_errno(kNoTable);
    share_file_server_flag(&static_cast<Shared*>(memory)->may_have_file_server);
    return SupervisorTable(std::move(file), static_cast<Shared*>(memory));
}

Result<SupervisorId> SupervisorTable::reserve() {
    job_may_have_file_server();  // The new supervisor cannot tell which mounts are younger than the job.
    for (SupervisorId tries = 0; tries < kMaxRows; tries++) {
        auto id = static_cast<SupervisorId>(shared_->reserved++ % kMaxRows);
        auto& row = shared_->rows.at(id);
        auto expected = SupervisorRow::State::free;
        if (!row.state.compare_exchange_strong(expected, SupervisorRow::State::starting)) continue;
        row.arriving = 0;
        return id;
    }
    return fail(fmt::format("its job has {} supervisors already", kMaxRows));
}

void SupervisorTable::release(SupervisorId id) {
    auto& row = shared_->rows.at(id);
    row.pid = 0, row.processes = 0, row.cpus = 0, row.load = 0, row.others = 0, row.busy = 0, row.paused_until = 0;
    row.guests = 0, row.is_listed = false, row.is_end_known = false;
    for (auto* text : {&row.name, &row.address, &row.numeric_address, &row.family_stores}) text->set("");
    row.state = SupervisorRow::State::free;
}

uint32_t SupervisorTable::raise_most_cpus(uint32_t cpus) {
    uint32_t most = shared_->most_cpus;
    while (most < cpus && !shared_->most_cpus.compare_exchange_weak(most, cpus)) continue;
    return std::max(most, cpus);
}

std::span<SupervisorRow> SupervisorTable::rows() const {
    return std::span(shared_->rows).first(std::min<uint64_t>(shared_->reserved, kMaxRows));
}

}  // namespace omx
