// A saved job with one of everything, for the tests of the save file.
#pragma once
#include <sys/mman.h>

#include "loader/dump/capture.h"
#include "loader/procfs/proc_files.h"
#include "supervisor/saving/file/saved_job.h"

namespace omx {

inline SavedProcess saved_process(pid_t pid, pid_t parent, pid_t group, pid_t session) {
    Image image{.pid = HomePid(pid)};
    OMX_CHECK(capture_facts(ProcDir::open(HomePid(getpid())).value(), image), "describing this process");
    image.threads.emplace_back().tid = HomeTid(pid);
    image.threads[0].regs.rip = image.threads[0].regs.rsp = 0x400000;
    image.regions.push_back({0x400000, 0x10400000, PROT_READ | PROT_WRITE});
    return {.pid = pid,
            .parent = parent,
            .group = group,
            .session = session,
            .home_pid = pid,
            .image = to_bytes(image),
            .threads = {{}}};
}

inline SavedJob small_saved_job() {
    SavedJob job{.id = "abc2345", .name = "größe", .command = "make -j", .root = 100, .outer_session = 50};
    job.processes = {saved_process(100, 50, 100, 50), saved_process(101, 100, 101, 101),
                     saved_process(300, 1, 299, 299)};
    job.objects = {SavedDataFile{RawText("/data/a\n\xff"), {.bytes = 9}},
                   SavedLibrary{RawText("/lib/b")},
                   SavedPath{RawText("/dev/null")},
                   SavedUnnamedFile(),
                   SavedPipe{.content = RawText("unread")},
                   SavedSocketPair(),
                   SavedListener(),
                   SavedEventFd(),
                   SavedTimerFd(),
                   SavedSignalFd(),
                   SavedPidFd(),
                   SavedEpoll(),
                   SavedStream()};
    for (uint32_t i = 0; i < job.objects.size(); i++) {
        job.files.push_back({.object = i, .locks = {{}}});
        job.processes[0].descriptors.push_back({static_cast<int32_t>(i), i});
    }
    return job;
}

}  // namespace omx
