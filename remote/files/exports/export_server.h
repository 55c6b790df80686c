// The file server: a process beside the daemon that serves the node's exports to mounts, and hands their open files to
// workers (docs/internals/mfs.md). Each connection has a thread, because disks and fsync block.
#pragma once
#include "protocol/security/hex.h"
#include "remote/files/exports/export_tree.h"

namespace omx {

// From the daemon, with the connection's socket and, if that is encrypted, a pipe that holds its LinkKey.
struct FileClient {
    std::string host, uid, user;
};

// Ends the process when `daemon` is closed. A worker sends a handle and a socket for the answer over `workers`.
// It may use the file until that socket is closed.
[[noreturn]] void run_export_server(const ExportTree&, int daemon, int workers, unsigned patience_s);

}  // namespace omx
