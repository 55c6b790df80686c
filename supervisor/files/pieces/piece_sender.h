// Reads the ranges of mapped and guarded files that the node asks for. It answers a request for a piece with its bytes,
// or with its digest and the nodes that have it (docs/internals/piece-cache.md). It owns the reads that wait for room
// on the link.
#pragma once
#include <deque>
#include <map>

#include "protocol/transport/link.h"
#include "supervisor/base/options/components.h"
#include "supervisor/files/pieces/source_directory.h"

namespace omx {

struct PieceSenderDeps {
    Link& link_;
    JobStats& stats_;
    NodeSession& session_;
    FileServer& files_;
    DelegationServer& delegations_;
};

class PieceSender : PieceSenderDeps {
public:
    explicit PieceSender(const PieceSenderDeps& deps) : PieceSenderDeps(deps) {}

    void on_frame(View body);
    // Only a node of release 0.4.0 sends this.
    void on_file_get(uint64_t id, const FileGet&);
    [[nodiscard]] size_t open_gets() const { return open_gets_; }
    // True: there is more to send at once.
    bool send_some();
    // The link has ended.
    void clear();

private:
    using Run = std::vector<pieces::GetPiece>;  // Consecutive pieces of one file, which take one read and one frame.
    struct Read {
        uint64_t offset = 0, bytes = 0;
        std::function<void(int file, View data, int error)> done;
    };
    bool take(const pieces::GetPiece&);
    bool take(const pieces::SourceOffer&);
    void queue_run();
    void read_next();
    void answer(const Run&, int file, View data, int error);

    std::map<pieces::HomeFile, std::deque<Read>> waiting_;
    pieces::HomeFile last_served_;
    Run run_;  // Of the frame that is being taken.
    size_t unanswered_ = 0, open_gets_ = 0;
    uint64_t links_ = 0;  // A file thread may finish a read for a former link.
    std::optional<SourceDirectory> directory_;
    Bytes data_, body_;
};

}  // namespace omx
