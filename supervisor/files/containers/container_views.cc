#include "supervisor/files/containers/container_views.h"

#include <poll.h>

#include "protocol/metadata/container_paths.h"

namespace omx {

ContainerViews::SharedView ContainerViews::examine(HomePid pid, HomeTid tid) {
    constexpr size_t kMostViews = 256, kMostFormerViews = 8;
    auto& member = members_[pid];
    if (member.state != Member::State::unknown) return of(pid);
    look_at_mounts();
    member.state = Member::State::has_none;
    auto identity = !member.is_excluded && member.former.size() < kMostFormerViews ? ContainerView::Identity::of(tid)
                                                                                   : std::nullopt;
    auto known = std::ranges::find_if(current_, [&](const auto& view) { return view->identity() == identity; });
    auto view = known == current_.end() ? nullptr : *known;
    if (identity && !view && current_.size() < kMostViews) {
        view = ContainerView::of(tid, *identity, ++last_serial_);
        if (view) current_.push_back(view);
    }
    if (view && member.view && view != member.view && member.view->has_image()) member.former.push_back(member.view);
    if (view) member.view = view, member.state = Member::State::current;
    end_unused();
    return view;
}

ContainerViews::SharedView ContainerViews::of(HomePid pid) const {
    auto found = members_.find(pid);
    return found != members_.end() && found->second.state == Member::State::current ? found->second.view : nullptr;
}

ContainerViews::SharedView ContainerViews::at(std::string_view path) const {
    auto root = container_root_of(path);
    auto found = root.empty() ? current_.end() : std::ranges::find(current_, root, &ContainerView::prefix);
    return found == current_.end() ? nullptr : *found;
}

bool ContainerViews::has_had_view(HomePid pid) const { return members_.contains(pid) && members_.at(pid).view; }

ContainerViews::SharedView ContainerViews::with_pin(PinId pin) const {
    for (const auto& [pid, member] : members_) {
        if (member.view && member.view->pinned(pin)) return member.view;
        for (const auto& view : member.former)
            if (view->pinned(pin)) return view;
    }
    return nullptr;
}

std::shared_ptr<bool> ContainerViews::begin_probe(HomePid pid) {
    auto& flag = members_.at(pid).is_unconfined;
    return flag ? nullptr : flag = std::make_shared<bool>();
}

bool ContainerViews::may_open_files(HomePid pid) const {
    return of(pid) && members_.at(pid).is_unconfined && *members_.at(pid).is_unconfined;
}

void ContainerViews::on_fork(HomePid parent, HomePid child) {
    if (members_.contains(parent)) members_[child] = members_.at(parent);
}

// A new program may get other rights, but keeps its Landlock rules.
void ContainerViews::on_exec(HomePid pid) {
    if (members_.contains(pid)) members_.at(pid).state = Member::State::unknown;
}

void ContainerViews::on_change(HomePid pid, bool has_other_threads) {
    auto& member = members_[pid];
    member.state = has_other_threads ? Member::State::has_none : Member::State::unknown;
    member.is_unconfined.reset();
}

void ContainerViews::forget(HomePid pid) {
    if (members_.erase(pid)) end_unused();
}

void ContainerViews::look_at_mounts() {
    std::vector<pollfd> changes;
    changes.reserve(current_.size());
    for (const auto& view : current_) changes.push_back({view->mount_changes(), POLLPRI, 0});
    if (changes.empty() || poll(changes.data(), changes.size(), 0) <= 0) return;
    for (size_t i = changes.size(); i-- > 0;)
        if (changes[i].revents) end(i);
}

void ContainerViews::end(size_t index) {
    const auto view = current_[index];
    std::erase(current_, view);
    for (auto& [pid, member] : members_)
        if (of(pid) == view) member.state = Member::State::unknown;
    on_end_(*view);
}

void ContainerViews::end_unused() {
    for (size_t i = current_.size(); i-- > 0;)
        if (std::ranges::none_of(members_, [&](const auto& each) { return each.second.view == current_[i]; })) end(i);
}

}  // namespace omx
