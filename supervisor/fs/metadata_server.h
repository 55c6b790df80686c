// Sends the node directory entries, attributes and file beginnings before its guests ask, and invalidates them. It owns
// what the node has been told. It calls higher layers only through its hooks.
#pragma once
#include "protocol/metadata/file_ahead.h"
#include "supervisor/calls/direct.h"
#include "supervisor/fs/known_names.h"
#include "supervisor/fs/promised_files.h"
#include "supervisor/process/deputies.h"

namespace omx {

class FileServer;
struct JobSetup;
struct JobStats;
class KeptFiles;
class MigrationRegistry;
class NodeSession;
class ProcessTable;

class MetadataServer {
public:
    using Thread = DeputyThread;
    using Process = DeputyProcess;

    MetadataServer(const JobSetup& setup, Loop& loop, Link& link, JobStats& stats, KeptFiles& kept, ProcessTable& table,
                   NodeSession& session, FileServer& file_server)
        : setup_(setup),
          loop_(loop),
          link_(link),
          stats_(stats),
          kept_(kept),
          table_(table),
          session_(session),
          file_server_(file_server) {}

    void join(MigrationRegistry&);
    bool open_promised(Thread&, const CallHead&, View body);
    bool may_tell_ahead(const Process&) const;
    Bytes what_loader_asks_next(const Process&, const HomeCall&, int fd, int64_t result);
    Bytes what_opener_asks_next(Thread&, int64_t result);
    void tell_of_names(Thread&, int64_t result);
    Bytes news_of_names();
    void on_looked_up(uint32_t nr, uint64_t number);
    bool caches_names() const { return known_names_.in_use(); }
    // Of an open directory whose names the node has. Else it is empty.
    std::string watched_path_of(int fd) const;
    // The node begins or ends writing to the file without a reply.
    void note_writer(FileId id, bool begins) { known_names_.note_writer(id, begins); }
    void forget_names() { known_names_.forget(); }

private:
    bool promises(Thread&, int file, const FileAhead&, const std::string& path);
    bool add_library(const Process&, FileAhead&, int fd, Bytes& beginning, bool is_locale = false);
    void tell_along_path(std::string_view program);
    void watch_names();

    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    JobStats& stats_;
    KeptFiles& kept_;
    ProcessTable& table_;
    NodeSession& session_;
    FileServer& file_server_;

    Alarm names_look_{loop_, [this] { watch_names(); }};
    KnownNames known_names_{[this](const std::string& path) { return promised_.has_no_writer(path); }};
    PromisedFiles promised_;
    OwnArena own_arena_;
    bool direct_ = may_run_calls_directly();
};

bool is_ordinary_file(int fd);

}  // namespace omx
