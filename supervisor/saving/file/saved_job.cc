#include "supervisor/saving/file/saved_job.h"

#include <sys/utsname.h>

#include <algorithm>
#include <set>
#include <sstream>

#include "loader/image/image_check.h"
#include "loader/os/cpu.h"
#include "loader/os/cpu_usage.h"
#include "protocol/base/clocks.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/words.h"
#include "protocol/cluster/machine_directory.h"
#include "supervisor/base/options/version.h"

namespace omx {
namespace {

constexpr pid_t kMostPid = 1 << 22;

bool are_sound(const PageRuns& runs, const SavedJob& job, uint64_t end) {
    uint64_t next = 0;
    for (const auto& run : runs) {
        bool fits = run.at % kPage == 0 && run.at >= next && run.at < end && run.count * kPage < end - run.at + kPage;
        if (!fits || !run.slot || !run.count || uint64_t{run.slot} + run.count > job.digests.size()) return false;
        next = run.at + run.count * kPage;
    }
    return true;
}

bool is_sound(const SavedObject& object, const SavedJob& job) {
    auto holds = [&](const PageRuns& runs, uint64_t bytes) { return bytes < kUserEnd && are_sound(runs, job, bytes); };
    if (const auto* data = std::get_if<SavedDataFile>(&object)) return holds(data->copy, data->stamp.bytes);
    if (const auto* library = std::get_if<SavedLibrary>(&object)) return holds(library->pages, library->bytes);
    if (const auto* file = std::get_if<SavedUnnamedFile>(&object)) return holds(file->pages, file->bytes);
    const auto* stream = std::get_if<SavedStream>(&object);
    return !stream || stream->number <= SavedStream::kTerminal;
}

Status check_process(const SavedProcess& process, const SavedJob& job, std::set<pid_t>& ids) {
    auto is_new = [&](pid_t id) { return id > 1 && id <= kMostPid && ids.insert(id).second; };
    auto is_id = [](pid_t id) { return id >= 0 && id <= kMostPid; };
    if (!is_id(process.parent) || !is_id(process.group) || !is_id(process.session)) return fail("bad id");
    if (process.is_zombie) return is_new(process.pid) ? Status() : fail("bad id");
    auto image = OMX_VALUE(Image::decode(process.image));
    if (image.threads.size() != process.threads.size() || image.threads.front().tid.value != process.pid ||
        image.pid.value != process.pid ||
        !std::ranges::all_of(image.threads, [&](auto& each) { return is_new(each.tid.value); }))
        return fail("bad threads");
    for (const auto& file : image.files)
        if (file.handle >= job.objects.size()) return fail("bad mapped file");
    int32_t last = -1;
    for (const auto& descriptor : process.descriptors)
        if (descriptor.number <= std::exchange(last, descriptor.number) || descriptor.file >= job.files.size())
            return fail("bad descriptor");
    return are_sound(process.pages, job, kUserEnd) ? Status() : fail("bad pages");
}

}  // namespace

Bytes SavedJob::encode() const {
    auto bytes = to_bytes(*this);
    Writer out(bytes);
    codec::put(out, notes);
    return bytes;
}

Result<SavedJob> SavedJob::decode(View bytes, uint32_t version) {
    Result<SavedJob> job;
    Reader in(bytes);
    codec::get(in, *job);
    if (version > 1) codec::get(in, job->notes);
    if (!in.finished() || job->processes.empty() || job->machine.realtime_ns < 0 || job->notes.past.began_ns < 0)
        return fail("its manifest is malformed");
    const auto& first = job->processes.front();
    if (job->root && (job->root != first.pid || first.is_zombie)) return fail("it lacks its first process");
    if (!std::ranges::all_of(job->objects, [&](auto& each) { return is_sound(each, *job); }) ||
        !std::ranges::all_of(job->files, [&](auto& each) { return each.object < job->objects.size(); }))
        return fail("its list of files is malformed");
    std::set<pid_t> ids;
    for (const auto& process : job->processes)
        if (auto sound = check_process(process, *job, ids); !sound)
            return fail(fmt::format("process {}: {}", process.pid, sound.error().what));
    return job;
}

SavedMachine describe_machine(int64_t monotonic_ahead_ns, int64_t boottime_ahead_ns) {
    utsname system{};
    uname(&system);
    return {.name = machine_name(),
            .boot_id = first_line("/proc/sys/kernel/random/boot_id"),
            .kernel = std::data(system.release),
            .release = version_line(),
            .cpu = cpu_features(),
            .cpus = static_cast<uint32_t>(sysconf(_SC_NPROCESSORS_ONLN)),
            .realtime_ns = read_clock(CLOCK_REALTIME).count(),
            .monotonic_ns = read_clock(CLOCK_MONOTONIC).count() + monotonic_ahead_ns,
            .raw_ns = read_clock(CLOCK_MONOTONIC_RAW).count() + monotonic_ahead_ns,
            .boottime_ns = read_clock(CLOCK_BOOTTIME).count() + boottime_ahead_ns};
}

std::array<int64_t, 2> clock_offsets_of(const std::string& process) {
    std::istringstream words(read_proc_file("/proc/" + process + "/timens_offsets"));
    std::array<int64_t, 2> offsets{};
    std::string clock;
    for (auto& offset : offsets)
        if (int64_t seconds = 0; words >> clock >> seconds >> offset) offset += seconds * 1'000'000'000;
    return offsets;
}

std::string time_of_save(const SavedJob& job) { return as_local_time(job.machine.realtime_ns / 1'000'000'000); }

uint64_t bytes_in(const PageRuns& runs) {
    uint64_t pages = 0;
    for (const auto& run : runs) pages += run.count;
    return pages * kPage;
}

}  // namespace omx
