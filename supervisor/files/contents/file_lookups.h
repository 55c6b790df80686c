// Finds the files that a process at home has mapped, where that takes a file server. The file threads do it before the
// process is dumped, and this class keeps the results until then (docs/internals/file-servers.md).
#pragma once
#include <functional>
#include <map>
#include <memory>

#include "loader/dump/capture.h"

namespace omx {

class FileLookups {
public:
    // False if there is nothing to wait for: all is local, or has been looked up since the last `forget`. Otherwise
    // `done` runs in the loop, unless a later call or `forget` comes first. With `holds_exec`, which must follow a
    // `forget`, it runs even then, because nothing else would release that stop.
    bool look_up(HomePid, std::function<void()> done, bool holds_exec = false);
    [[nodiscard]] const FoundFiles& found_for(HomePid) const;
    void forget(HomePid);

private:
    struct Lookup {
        FoundFiles found;
        size_t awaited = 0;
        std::function<void()> done, release_exec;
    };
    static bool start(const std::shared_ptr<Lookup>&, HomePid, const struct MapsEntry&);

    std::map<HomePid, std::shared_ptr<Lookup>> lookups_;
};

}  // namespace omx
