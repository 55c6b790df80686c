#include "supervisor/files/contents/file_lookups.h"

#include <fcntl.h>
#include <fmt/core.h>

#include <set>

#include "loader/dump/mapped_files.h"
#include "loader/os/local_files.h"
#include "supervisor/base/slow_io/served_file.h"

namespace omx {
namespace {

bool needs_server(HomePid pid, const MapsEntry& mapping, MountView& mounts) {
    if (mounts.of_device(mapping.id().device).is_served) return true;
    // A local mount may lie below a served directory, as a container's /tmp does.
    return !mapping.path.ends_with(" (deleted)") &&
           !find_local_file(fmt::format("/proc/{}/root{}", pid.value, mapping.path), mounts) && errno == kServed;
}

// It runs on a file thread.
UniqueFd open_mapped_file(HomePid pid, const MapsEntry& mapping) {
    for (const auto& way : ways_to_mapped_file(mapping)) {
        const UniqueFd path(open(fmt::format("/proc/{}/{}", pid.value, way).c_str(), O_PATH | O_CLOEXEC));
        struct stat facts{};
        if (!path || fstat(path.get(), &facts) < 0 || !S_ISREG(facts.st_mode) || facts.st_ino != mapping.inode)
            continue;
        UniqueFd file(
            open(fmt::format("/proc/thread-self/fd/{}", path.get()).c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
        if (file && is_mapped_there(file.get(), mapping)) return file;
    }
    return {};
}

}  // namespace

bool FileLookups::look_up(HomePid pid, std::function<void()> done, bool holds_exec) {
    if (auto known = lookups_.find(pid); known != lookups_.end()) {
        if (known->second->awaited) known->second->done = std::move(done);
        return known->second->awaited > 0;
    }
    MountView mounts{HomeTid(pid.value)};
    if (!mounts.may_reach_servers() && !has_seen_file_servers()) return false;
    auto lookup = std::make_shared<Lookup>();
    (holds_exec ? lookup->release_exec : lookup->done) = std::move(done);
    std::set<MappedFileId> seen;
    for (const auto& mapping : maps_of(pid))
        if (mapping.inode && mapping.path.starts_with('/') && seen.insert(MappedFileId::of(mapping, mounts)).second &&
            needs_server(pid, mapping, mounts))
            lookup->awaited += start(lookup, pid, mapping);
    if (!lookup->awaited) return false;
    lookups_[pid] = std::move(lookup);
    return true;
}

bool FileLookups::start(const std::shared_ptr<Lookup>& lookup, HomePid pid, const MapsEntry& mapping) {
    auto& threads = FileThreads::of_this_process();
    auto opened = std::make_shared<std::shared_ptr<ThreadsDescriptor>>();
    auto work = [&threads, opened, pid, mapping] {
        if (auto file = open_mapped_file(pid, mapping))
            *opened = std::make_shared<ThreadsDescriptor>(threads, mapping.id().device, std::move(file));
    };
    MountView mounts{HomeTid(pid.value)};
    auto finish = [&threads, opened, pid, id = MappedFileId::of(mapping, mounts), wanted = std::weak_ptr(lookup),
                   kept = lookup->release_exec ? lookup : nullptr]() mutable {
        auto open = std::move(*opened);
        auto its = kept ? std::move(kept) : wanted.lock();
        if (!its) return;
        if (auto path = open ? threads.path_of(open->get()) : UniqueFd()) {
            auto mount = MountView(HomeTid(pid.value)).of_descriptor(path.get());
            if (!mount.is_served)
                its->found[id] = {.path = std::make_shared<UniqueFd>(std::move(path))};
            else if (auto file = ServedFile::adopt(std::move(open), std::move(path), mount))
                its->found[id] = {.path = file->path(), .is_served = true, .is_steady = file->has_no_local_writer()};
        }
        if (--its->awaited > 0) return;
        auto done = std::move(its->done), release_exec = std::move(its->release_exec);
        its.reset();
        if (done) done();
        if (release_exec) release_exec();
    };
    return threads.run(mapping.id().device, work, finish);
}

void FileLookups::forget(HomePid pid) {
    if (auto known = lookups_.extract(pid)) known.mapped()->done = nullptr;
}

const FoundFiles& FileLookups::found_for(HomePid pid) const {
    static const FoundFiles none;
    auto known = lookups_.find(pid);
    return known == lookups_.end() ? none : known->second->found;
}

}  // namespace omx
