// Home's end of the piece cache (docs/internals/piece-cache.md). It reads each piece that the node asks for, and
// answers with its bytes, or with its digest and the nodes that have it. It owns the requests that wait for room on the
// link.
#pragma once
#include <deque>
#include <map>

#include "protocol/transport/link.h"
#include "supervisor/files/pieces/source_directory.h"

namespace omx {

class DelegationServer;
class FileServer;
struct JobStats;
class NodeSession;

class PieceSender {
public:
    PieceSender(Link& link, JobStats& stats, NodeSession& session, FileServer& files, DelegationServer& delegations)
        : link_(link), stats_(stats), session_(session), files_(files), delegations_(delegations) {}

    void on_frame(View body);
    // True: there is more to send at once.
    bool send_some();
    // The link has ended.
    void clear();

private:
    using Run = std::vector<pieces::GetPiece>;  // Consecutive pieces of one file, which take one read and one frame.
    bool take(const pieces::GetPiece&);
    bool take(const pieces::SourceOffer&);
    Run next_run();
    void read(const Run&);
    void answer(const Run&, int file, View data, int error);

    Link& link_;
    JobStats& stats_;
    NodeSession& session_;
    FileServer& files_;
    DelegationServer& delegations_;

    std::map<pieces::HomeFile, std::deque<pieces::GetPiece>> waiting_;
    pieces::HomeFile last_served_;
    size_t unanswered_ = 0;
    uint64_t links_ = 0;  // A file thread may finish a read for a former link.
    std::optional<SourceDirectory> directory_;
    Bytes data_, body_;
};

}  // namespace omx
