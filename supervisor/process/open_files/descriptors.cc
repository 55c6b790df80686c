#include "supervisor/process/open_files/descriptors.h"
#include "protocol/syscalls/judges.h"

#include <sys/syscall.h>

#include <algorithm>

namespace omx {

std::optional<DescriptorKind> KnownDescriptors::kind(HomePid process, int number) const {
    auto of = kinds_.find(process);
    if (of == kinds_.end()) return std::nullopt;
    auto known = of->second.find(number);
    return known == of->second.end() ? std::nullopt : std::optional(known->second);
}

void KnownDescriptors::note(HomePid process, int number, DescriptorKind kind) { kinds_[process][number] = kind; }

int KnownDescriptors::copy(HomePid process, int number) {
    for (auto& c : copies_)
        if (c.number == number && c.process == process) {
            c.used = ++uses_;
            return c.fd.get();
        }
    return -1;
}

void KnownDescriptors::keep(HomePid process, int number, UniqueFd copy) {
    make_room(process);
    copies_.push_back({process, number, std::move(copy), ++uses_});
}

// The oldest goes: of this process if it has its share, else of the job.
void KnownDescriptors::make_room(HomePid process) {
    auto of_process = [&](const Copy& c) { return c.process == process; };
    bool has_its_share = std::ranges::count_if(copies_, of_process) >= static_cast<ptrdiff_t>(kCopiesOfProcess);
    if (!has_its_share && copies_.size() < kCopies) return;
    auto oldest = copies_.end();
    for (auto c = copies_.begin(); c != copies_.end(); ++c)
        if ((!has_its_share || of_process(*c)) && (oldest == copies_.end() || c->used < oldest->used)) oldest = c;
    copies_.erase(oldest);
}

bool KnownDescriptors::before(HomePid process, std::span<const SlotOp> ops) {
    drop_copies(process);
    bool changes = false;
    for (auto& op : ops) {
        if (leaves_numbers(op.nr)) continue;
        changes = true;
        auto of = kinds_.find(process);
        if (of == kinds_.end()) continue;
        if (op.nr == SYS_close)
            of->second.erase(static_cast<int>(op.args[0]));
        else
            kinds_.erase(of);
    }
    return changes;
}

void KnownDescriptors::drop_copies(HomePid process) {
    std::erase_if(copies_, [&](const Copy& c) { return c.process == process; });
}

void KnownDescriptors::forget(HomePid process) {
    drop_copies(process);
    kinds_.erase(process);
}

}  // namespace omx
