#include "supervisor/migration/from_checkpoint/descriptor_rollback.h"

#include <fcntl.h>
#include <sys/syscall.h>

#include "supervisor/base/os/raised_limit.h"
#include "supervisor/migration/to_home/descriptor_inbox.h"
#include "supervisor/migration/to_home/incoming_migration.h"

namespace omx {
namespace {

using Errand = std::vector<SlotOp>;

uint64_t as_argument(int number) { return static_cast<uint64_t>(number); }

// The socket may have got one of the numbers that are to be restored.
void plan_inbox_above(DeputyProcess& p, int highest) {
    auto& homecoming = *p.homecoming;
    plan_inbox(p);
    homecoming.work.emplace_back([&homecoming, highest] {
        auto socket = as_argument(homecoming.own_descriptor);
        return Errand{op(SYS_fcntl, {socket, F_DUPFD_CLOEXEC, as_argument(highest) + 1}), op(SYS_close, {socket})};
    });
    homecoming.work.emplace_back([&p, &homecoming] {
        homecoming.own_descriptor = static_cast<int>(p.slots->slot(p.threads.at(homecoming.lead)->slot).ops[0].result);
        return Errand{};
    });
}

void plan_return(DeputyProcess& p, int number, UndoLog::Original original) {
    auto file = std::make_shared<UniqueFd>(std::move(original.file));
    p.homecoming->work.emplace_back([&p, file] { return send_to_inbox(p, std::array{file->get()}); });
    p.homecoming->work.emplace_back([&p, number, closes = original.closes_on_exec]() -> Result<Errand> {
        auto received = OMX_VALUE(read_inbox(p, 1));
        auto from = as_argument(received.front()), to = as_argument(number);
        if (from == to) return Errand{op(SYS_fcntl, {to, F_SETFD, closes ? FD_CLOEXEC : 0U})};
        return Errand{op(SYS_dup3, {from, to, closes ? O_CLOEXEC : 0U}), op(SYS_close, {from})};
    });
}

void plan_directory_return(DeputyProcess& p, UniqueFd former) {
    auto& homecoming = *p.homecoming;
    auto directory = std::make_shared<UniqueFd>(std::move(former));
    p.names_from.reset();
    plan_inbox(p);
    homecoming.work.emplace_back([&p, directory] { return send_to_inbox(p, std::array{directory->get()}); });
    homecoming.work.emplace_back([&p, &homecoming]() -> Result<Errand> {
        const auto received = as_argument(OMX_VALUE(read_inbox(p, 1)).front());
        const auto inbox = as_argument(std::exchange(homecoming.own_descriptor, -1));
        return Errand{op(SYS_fchdir, {received}), op(SYS_close, {received}), op(SYS_close, {inbox})};
    });
}

void plan_returns(DeputyProcess& p, std::map<int, UndoLog::Original> originals) {
    auto& homecoming = *p.homecoming;
    // Another process may have lowered the limit since they were closed. The last errand holds it until it has run.
    constexpr rlim_t kNumbersAbove = 4;
    int highest = originals.rbegin()->first;
    std::shared_ptr raised = RaisedLimit::make(p.pid, RLIMIT_NOFILE, static_cast<rlim_t>(highest) + kNumbersAbove);
    plan_inbox_above(p, highest);
    for (auto& [number, original] : originals) plan_return(p, number, std::move(original));
    homecoming.work.emplace_back([&homecoming, raised] {
        return Errand{op(SYS_close, {as_argument(std::exchange(homecoming.own_descriptor, -1))})};
    });
}

}  // namespace

void plan_descriptor_rollback(DeputyProcess& p, UndoLog::Restoration restoration) {
    auto& [originals, process] = restoration;
    Errand closes;
    for (const auto& [number, original] : originals)
        closes.push_back(op(SYS_close, {as_argument(number)}, OMX_OP_MAY_FAIL));
    plan_ops(*p.homecoming, std::move(closes));
    if (auto directory = process.take_directory()) plan_directory_return(p, std::move(directory));
    std::erase_if(originals, [](const auto& each) { return !each.second.file; });
    if (!originals.empty()) plan_returns(p, std::move(originals));
    Errand settings;
    if (const auto mask = process.umask()) settings.push_back(op(SYS_umask, {*mask}));
    for (const auto& [number, closes_on_exec] : process.closes_on_exec())
        settings.push_back(op(SYS_fcntl, {as_argument(number), F_SETFD, closes_on_exec ? FD_CLOEXEC : 0U}));
    plan_ops(*p.homecoming, std::move(settings));
}

}  // namespace omx
