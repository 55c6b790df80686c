// Knows which guests of a supervisor are in which container, and what the node may do for each. It owns the views.
#pragma once
#include <unordered_map>

#include "supervisor/files/containers/container_view.h"

namespace omx {

class ContainerViews {
public:
    using SharedView = std::shared_ptr<ContainerView>;

    // `on_end` is called for a view that nobody has any more, or whose mounts have changed.
    explicit ContainerViews(std::function<void(const ContainerView&)> on_end) : on_end_(std::move(on_end)) {}

    // Finds out the view of the thread's process, unless that is known. Null if it has none.
    SharedView examine(HomePid, HomeTid);
    [[nodiscard]] SharedView of(HomePid) const;
    [[nodiscard]] SharedView at(std::string_view path) const;
    // These two include views that have ended, for the calls that were under way.
    [[nodiscard]] bool has_had_view(HomePid) const;
    [[nodiscard]] SharedView with_pin(PinId) const;
    [[nodiscard]] const std::vector<SharedView>& all() const { return current_; }

    // Landlock may deny a process files that we can open, so the node opens none for it before a probe.
    // This returns the flag that the probe is to set, or null if one has begun already.
    std::shared_ptr<bool> begin_probe(HomePid);
    [[nodiscard]] bool may_open_files(HomePid) const;

    void on_fork(HomePid parent, HomePid child);
    void on_exec(HomePid);
    // Its root, namespaces or rights are about to change. With other threads, nothing tells when that is over.
    void on_change(HomePid, bool has_other_threads);
    // It shares its root with another process, which may change that unseen.
    void exclude(HomePid pid) { on_change(pid, true), members_[pid].is_excluded = true; }
    void forget(HomePid);
    // It costs one system call if there is any view.
    void look_at_mounts();

private:
    struct Member {
        enum class State : uint8_t { unknown, current, has_none } state = State::unknown;
        SharedView view;
        std::vector<SharedView> former;  // Those with pins, which the node may still name.
        std::shared_ptr<bool> is_unconfined;
        bool is_excluded = false;
    };
    void end(size_t index);
    void end_unused();

    std::function<void(const ContainerView&)> on_end_;
    std::unordered_map<HomePid, Member> members_;
    std::vector<SharedView> current_;
    uint32_t last_serial_ = 0;
};

}  // namespace omx
