// mmap of home's files. The guest's descriptor table here is empty but for these: the content of a file stands at the
// number that the file has at home, for the moment in which the kernel makes the mapping.
#include "remote/files/mappings/guest_mappings.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/tracing/asleep.h"
#include "remote/files/delegation/delegations.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/lifecycle/clone_queue.h"
#include "remote/lifecycle/restorer.h"
#include "remote/links/home/home_session.h"
#include "remote/process/records/worker_setup.h"

namespace omx {

// Home has tried the mapping, so its errors are the kernel's. On success it names the file, or nothing: zeroes. A shared
// file that is no file's is /dev/zero: new memory.
void GuestMappings::finish_mmap(Thread& t, const GuestCall& call, const Reply& reply) {
    if (reply.head.result < 0) {
        t.call.end();
        t.process->listener->answer(call.notification, reply.head.result);
        return;
    }
    if (reply.attachment.empty()) {
        auto zeroes = sealed_zeroes(call.args[5] + call.args[1]);
        if (!zeroes) return install_and_proceed(t.tid, call, std::unexpected(zeroes.error()));
        return install_and_proceed(t.tid, call, std::make_shared<const UniqueFd>(std::move(*zeroes)));
    }
    Reader r(reply.attachment);
    auto key = codec::take<FileKey>(r);
    if (r.ok() && r.left()) {
        auto grant = codec::take<SharedGrant>(r);
        if (r.finished() && key.device == 0)
            return install_and_proceed(t.tid, call, shared_memory(call.args[1], grant.writable));
        if (r.finished()) return map_shared(t, call, key, grant);
    }
    if (!r.finished()) return session_.link_ended({"home's answer to mmap makes no sense", EPROTO});
    t.maps_file = {key.device, key.inode};
    if (auto file = delegations_.file_to_map(*t.process, static_cast<int>(call.args[4]), key))
        return contents_.not_wanted(key), install_and_proceed(t.tid, call, file);
    if (to_be_mapped_lazily(*t.process, call.args, key)) return map_lazily(t, call, key);
    // Other guests' calls go on while the content comes. The thread may have died when it is here.
    contents_.want(key, [this, tid = t.tid, call](Result<SharedFd> content) {
        install_and_proceed(tid, call, std::move(content));
    });
}

void GuestMappings::install_and_proceed(HomeTid tid, const GuestCall& call, Result<SharedFd> content) {
    auto t = guests_.thread(tid);
    if (!t || !t->call.awaits(call.id) || t->process->killed) return;
    t->call.end();
    auto& p = *t->process;
    if (!content) return forwarder_.go_home_for(*t, call.notification, call.nr, call.args, content.error().what);
    if (p.folds_cpus && (call.args[2] & PROT_EXEC) && setup_.numbering->needs_real_numbers((*content)->get(), call.args[5], call.args[1]))
        return forwarder_.go_home_for(*t, call.notification, call.nr, call.args, kNeedsRealCpuNumbers);
    auto number = static_cast<int>(call.args[4]);
    auto installed = p.listener->install(call.notification, (*content)->get(), number);
    if (!installed) {
        if (installed.error().code == ENOENT) return;                       // it has died
        return forwarder_.go_home_for(*t, call.notification, call.nr, call.args,
                           fmt::format("{} (the node's limit of open files is too low?)", installed.error().what));
    }
    p.installed->insert(number);
    p.listener->proceed(call.notification);
}

// ---- removed files ----

bool GuestMappings::take(const mapping::Removed& file) {
    removed_.add({file.device, file.inode});
    tell_unmapped(nullptr);
    return true;
}

static bool may_be_in_mmap(HomeTid tid) {
    const int nr = blocked_call(tid).nr;
    return nr < 0 || nr == SYS_mmap;
}

// The maps of the known guests do not show such a mapping yet.
bool GuestMappings::may_be_mapped_soon(FileId file) {
    if (clones_.kernel_is_cloning() || restorer_.is_to_be_mapped(file)) return true;
    for (const auto& [pid, p] : guests_.processes())
        for (pid_t tid : p->threads) {
            const auto& t = *guests_.thread(HomeTid(tid));
            const bool awaits_mmap = t.call.is_pending() && t.call.current().nr == SYS_mmap;
            if (t.maps_file ? *t.maps_file == file && may_be_in_mmap(t.tid) : awaits_mmap) return true;
        }
    return false;
}

void GuestMappings::tell_unmapped(Process* caller) {
    if (removed_.empty()) return;
    const RemovedFiles::Questions questions{
        .file_of = std::bind_front(&GuestMappings::file_of, this),
        .may_be_mapped_soon = std::bind_front(&GuestMappings::may_be_mapped_soon, this)};
    for (auto [device, inode] : removed_.take_unmapped(guests_, caller, questions))
        link_.send(FrameType::mapping, 0, to_bytes(mapping::FromNode(mapping::Unmapped{device, inode})));
}

}  // namespace omx
