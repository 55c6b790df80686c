// What a mount exchanges with this machine's daemon and supervisors: which nodes there are, on which one a process
// runs, and how much data each process moves. Any thread may use it.
#pragma once
#include <condition_variable>
#include <map>
#include <set>
#include <thread>

#include "supervisor/cli/mount/file_node.h"

namespace omx {

constexpr std::string_view kHere = "here";

class MountedNodes {
public:
    // The directories' names, which are at most a second old.
    std::set<std::string> names();
    // Null if no such node is listed. A node stays valid after it has left.
    FileNode* find(const std::string& name);
    // Empty if its supervisor does not answer.
    std::string name_for(HomeTid caller);
    void count(HomeTid, const FileNode&, int64_t bytes);

private:
    void refresh();
    void report_traffic(const std::stop_token&);

    std::mutex mutex_, asking_;
    std::map<std::string, FileNode> nodes_;
    std::set<std::string> listed_;
    std::string home_;
    std::chrono::steady_clock::time_point fresh_until_;

    std::mutex traffic_mutex_;
    std::condition_variable_any has_traffic_;
    std::map<std::pair<HomeTid, const FileNode*>, int64_t> traffic_;
    std::jthread reporter_;
};

}  // namespace omx
