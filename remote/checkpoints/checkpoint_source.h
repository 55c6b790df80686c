// The node's share in a checkpoint: it judges whether the pause would be as short as home wants, and sends the pages
// that have changed (docs/recovery.md). It owns the digests of each guest's last checkpoint. Freezing and dumping are
// left to a migration, which it starts through its hook.
#pragma once
#include "loader/pages/checkpoint_digests.h"
#include "protocol/recovery/messages.h"
#include "remote/process/guest.h"

namespace omx {

class GuestRegistry;

class CheckpointSource {
public:
    using Process = GuestProcess;
    CheckpointSource(Link& link, Guests& guests, Features features, std::function<void(const ComeFrame&)> freeze)
        : link_(link), guests_(guests), features_(features), freeze_(std::move(freeze)) {}

    void join(GuestRegistry&);
    // False if the body makes no sense.
    bool on_frame(View body);
    // Sends a part of the frozen guest's changed pages. True: that was the last.
    Result<bool> send_some(const Process&, PageSource&);

private:
    struct Record {
        checkpoint::Number number = 0;  // The checkpoint that the digests describe. 0 during a pass.
        std::optional<CheckpointDigests> digests;
        uint64_t cpu_ticks = 0;
        bool has_pass_begun = false;
        checkpoint::Request request;
    };
    bool take(const checkpoint::Request&);
    bool take(const checkpoint::Digests&);
    void send(const checkpoint::FromNode&, Link::Priority);
    void send_shared(const checkpoint::Request&);
    void send_changed(Record&, PageSource::Run);

    Link& link_;
    Guests& guests_;
    Features features_;
    std::function<void(const ComeFrame&)> freeze_;
    std::unordered_map<HomePid, Record> records_;
    Bytes body_;
};

}  // namespace omx
