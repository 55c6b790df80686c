// The daemon's end of the file server (remote/files/exports/export_server.h).
#pragma once
#include <map>

#include "policy/rules/node_rules.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

class ExportProcess {
public:
    // After an error nothing is exported. Mounts open their files again if the exports have changed.
    Status configure(const std::vector<std::string>& exports, unsigned patience_s);
    Status hand_over(const Visitor&, int socket, int key_pipe = -1);
    // Ends all connections, so that each has to prove its right anew.
    void stop() { server_.reset(), served_.clear(); }
    // All who may still have a connection, by their text.
    [[nodiscard]] const std::map<std::string, Visitor>& served() const { return served_; }
    // Invalid if nothing is exported.
    [[nodiscard]] UniqueFd door_for_worker() const;

private:
    Status start();

    std::vector<std::string> exports_;
    std::map<std::string, Visitor> served_;
    unsigned patience_s_ = 0;
    UniqueFd server_, workers_end_, servers_end_;
};

// A mount begins each connection with an empty `files` frame. That is noted on the socket itself, which may pass
// through the gate before the daemon needs to know. False if the frame has come twice.
bool take_files_preface(int socket);
bool is_for_files(int socket);

}  // namespace omx
