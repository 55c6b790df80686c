// Home's half of the file cache (docs/internals/file-cache.md): it sends the node names, attributes and contents, and
// invalidates them. It owns what the node has been told.
#pragma once
#include "protocol/metadata/messages.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/files/cache/known_names.h"
#include "supervisor/process/open_files/direct.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct MetadataServerDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    JobStats& stats_;
    KeptFiles& kept_;
    ProcessTable& table_;
    NodeSession& session_;
    FileServer& file_server_;
};

class MetadataServer : MetadataServerDeps, DeputyNames {
public:
    struct Hooks {
        // The node has opened or listed this file for a guest. We have the descriptor.
        std::function<void(Process&, int file)> on_cached_open, on_cached_listing;
        std::function<void(Process&, const cache::NoteLookup&)> on_cached_lookup;
        // Whether a guest's undo log watches the file, and would take our open for another process's.
        std::function<bool(FileId)> is_private_file;
    };

    MetadataServer(const MetadataServerDeps& deps, Hooks hooks) : MetadataServerDeps(deps), hooks_(std::move(hooks)) {
        inotify_.run_in(loop_);
        known_names_.on_late_news([this] { watch_names(); });
    }

    void join(MigrationRegistry&);
    // Whether the node may answer calls for the process, and let others leave without a reply.
    [[nodiscard]] bool may_tell_ahead(const Process&) const;
    // Sends what the thread's next calls will need, and returns the attachment of the reply. For a protected process,
    // closes that have an effect must stay synchronous.
    Bytes before_reply(Thread&, int64_t result, bool is_protected);
    // Whether that reply should wait for a scan of an image, which would otherwise cost more misses. `go_on` then
    // follows.
    bool delays_reply(Thread&, std::function<void()> go_on);
    void before_image(Process&, bool is_protected);
    // Its next call may change its root, its namespaces or its rights.
    void before_identity_change(const Process& p) { views_.on_change(p.pid, p.threads.size() > 1); }
    // Queues the deputy's half of an open that the node has answered. False if there is no such pin.
    bool open_pinned(Thread&, const CallHead&);
    // While `keeps_pins` is set, an open of a pin may still be waiting for its turn.
    void on_frame(View body, bool keeps_pins);
    // For the link, ahead of each frame.
    Bytes news_of_names();
    void on_looked_up(uint32_t nr, uint64_t number);
    void forget_names();

private:
    // Returns the pin of the file that the call has opened, if any.
    PinId tell_of_names(Thread&, int64_t result, const cache::Opened*);
    [[nodiscard]] bool may_be_cached(const Process&) const;
    ContainerViews::SharedView examine_view(Process&, HomeTid);
    std::string watched_path_behind(const std::string& link, const ContainerView*);
    std::string locate(Thread&, int directory);
    Bytes describe_image_file(Thread&, int number);
    void probe_if_due(Thread&);
    void send_content(const cache::FetchContent&, View data, int64_t ctime_ns);
    void watch_names();
    void send(const cache::FromHome&);
    PinnedFiles::Pin file_behind(const cache::FileReference&);
    bool apply(const cache::FetchContent&);
    bool apply(const cache::NoteRead&);
    bool apply(const cache::NoteMapped&);
    bool apply(const cache::NoteOpened&);
    bool apply(const cache::NoteLookup&);
    bool apply(const cache::NoteListed&);
    bool apply(const cache::Release& release) { return keeps_pins_ || pins_.release(release.retired); }

    Hooks hooks_;

    Alarm names_look_{loop_, [this] { watch_names(); }};
    PinnedFiles pins_{setup_.node_features.has(Feature::no_pins) ? 0 : PinnedFiles::default_capacity()};
    Inotify inotify_{Inotify::Purpose::cache};
    KnownNames known_names_{pins_, inotify_};
    ContainerViews& views_ = known_names_.views();
    uint64_t moves_told_ = 0;
    size_t reads_of_images_ = 0;
    bool direct_ = !has_size_limit(HomePid());
    bool is_observed_ = false;  // A guest has added an inotify watch, and would notice what the cache does with files.
    bool keeps_pins_ = false;
};

}  // namespace omx
