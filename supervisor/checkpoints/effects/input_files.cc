#include "supervisor/checkpoints/effects/input_files.h"

#include <fcntl.h>
#include <fmt/core.h>

#include <filesystem>

#include "loader/os/local_files.h"
#include "protocol/base/file_systems.h"
#include "protocol/base/time_units.h"
#include "supervisor/base/slow_io/file_threads.h"
#include "supervisor/saving/file/file_digests.h"

namespace omx {
namespace {

// The kernel's files show the present, as a clock does.
bool is_no_input(std::string_view path) {
    return is_system_path(path) || path.starts_with("/proc/") || path.starts_with("/sys/");
}

std::optional<PageDigest> content_of(const UniqueFd& file, int64_t bytes) {
    constexpr int64_t kMostHashedBytes = 16 << 20;
    if (!file || bytes > kMostHashedBytes) return std::nullopt;
    Bytes data(static_cast<size_t>(bytes));
    return read_fully(file.get(), data, 0) ? std::optional(checksum_of(View(data))) : std::nullopt;
}

}  // namespace

InputFiles::State InputFiles::State::of(const struct stat& facts) {
    return {{facts.st_dev, facts.st_ino}, facts.st_size, in_ns(facts.st_mtim), in_ns(facts.st_ctim)};
}

std::string InputFiles::Input::path_from_here(HomePid reader) const {
    return is_below_own_root ? fmt::format("/proc/{}/root{}", reader.value, path) : path;
}

bool InputFiles::Input::differs_from(bool is_found, const struct stat& facts) const {
    return is_found ? State::of(facts) != state : errno == ENOENT || errno == ENOTDIR;
}

bool InputFiles::Input::has_changed(HomePid reader, MountView& mounts) const {
    struct stat facts{};
    const auto whole = path_from_here(reader);
    const bool is_found = is_served ? stat_from_cache(whole, facts) : stat_without_event(whole, facts, mounts);
    return differs_from(is_found, facts);
}

bool InputFiles::Input::has_other_content(HomePid reader, MountView& mounts) const {
    if (!content) return false;
    return content_of(open_local_file(path_from_here(reader), O_RDONLY, mounts), state.bytes) != content;
}

std::unexpected<Error> InputFiles::Input::complaint() const {
    return fail(fmt::format("{} has changed since it was read", path));
}

// A file to which no path leads is not recorded. Nobody can edit or replace it by its name.
bool InputFiles::add(HomePid reader, const std::string& link, const std::function<UniqueFd()>& copy) {
    struct statx found{};
    struct stat facts{};
    std::error_code error;
    const std::string path = std::filesystem::read_symlink(link, error);
    if (!path.starts_with('/') || is_no_input(path) || !cached_stat(link, facts)) return true;
    const auto state = State::of(facts);
    if (!S_ISREG(facts.st_mode) || facts.st_nlink == 0 || ignored_.contains(state.id)) return true;
    if (auto known = inputs_.find(state.id); known != inputs_.end()) {
        known->second.is_read_since_cut = true;
        return true;
    }
    if (!cached_statx(AT_FDCWD, link.c_str(), found)) return true;
    MountView mounts{HomeTid(reader.value)};
    const auto mount = mounts.of_file(found);
    Input input{path, state, mount.is_served, !is_on_our_mount(found)};
    input.is_fresh = !has_distinct_ctime(facts);
    if (input.is_fresh) input.content = content_of(copy(), state.bytes);
    if (!input.has_changed(reader, mounts)) inputs_.emplace(state.id, input);
    return inputs_.size() <= kMostFiles;
}

void InputFiles::ignore(FileId id) {
    inputs_.erase(id);
    ignored_.insert(id);
}

void InputFiles::cut() {
    for (auto& [id, input] : inputs_) input.is_read_since_cut = false;
    ignored_.clear();
}

void InputFiles::forget_before_cut() {
    std::erase_if(inputs_, [](const auto& each) { return !each.second.is_read_since_cut; });
}

void InputFiles::remove_cut() {
    for (auto& [id, input] : inputs_) input.is_read_since_cut = true;
}

Status InputFiles::check_some(HomePid reader, size_t most) {
    MountView mounts{HomeTid(reader.value)};
    for (size_t left = std::min(most, inputs_.size()); left > 0; left--) {
        auto next = inputs_.upper_bound(checked_to_);
        const auto& [id, input] = next == inputs_.end() ? *inputs_.begin() : *next;
        checked_to_ = id;
        if (input.has_changed(reader, mounts)) return input.complaint();
        if (input.is_fresh && !input.content)
            return fail(fmt::format("{} was read too soon after a change to show the next one", input.path));
    }
    return {};
}

void InputFiles::ask_servers(HomePid reader) {
    served_check_ = std::make_shared<ServedCheck>();
    for (const auto& [id, each] : inputs_) {
        if (!each.is_served) continue;
        auto has_changed = std::make_shared<bool>(false);
        auto work = [has_changed, reader, input = each] {
            struct stat facts{};
            const auto whole = input.path_from_here(reader);
            const bool is_found = stat(whole.c_str(), &facts) == 0;
            *has_changed = input.differs_from(is_found, facts);
        };
        auto done = [has_changed, check = served_check_, input = each] {
            if (*has_changed) check->outcome = input.complaint();
            check->awaited--;
        };
        const bool is_started = FileThreads::of_this_process().run(id.device, work, done);
        if (is_started)
            served_check_->awaited++;
        else
            served_check_->outcome = fail(fmt::format("{} cannot be examined", each.path));
    }
}

std::optional<Status> InputFiles::check_for_rollback(HomePid reader) {
    if (!served_check_) ask_servers(reader);
    if (served_check_->awaited > 0) return std::nullopt;
    if (!served_check_->outcome) return served_check_->outcome;
    MountView mounts{HomeTid(reader.value)};
    for (const auto& [id, input] : inputs_)
        if (input.has_other_content(reader, mounts)) return input.complaint();
    return check_some(reader, inputs_.size());
}

}  // namespace omx
