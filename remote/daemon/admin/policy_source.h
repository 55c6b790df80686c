// Reads a running node's policy files. Where they are served, the daemon's loop goes on meanwhile.
#pragma once
#include "policy/files/policy_files.h"
#include "remote/daemon/helpers/file_helper.h"

namespace omx {

class PolicySource {
public:
    explicit PolicySource(Loop&);

    // Calls `then` with what the files hold now. If they are local, it does so before it returns.
    void read(std::function<void(const LoadedPolicy&)> then);

private:
    std::optional<FileHelper> reader_;
};

}  // namespace omx
