#include "supervisor/checkpoints/effects/input_files.h"

#include <fcntl.h>
#include <fmt/core.h>

#include <filesystem>

#include "loader/os/local_files.h"
#include "protocol/base/file_systems.h"
#include "protocol/base/time_units.h"
#include "supervisor/base/slow_io/file_threads.h"
#include "supervisor/checkpoints/effects/file_calls.h"
#include "supervisor/checkpoints/effects/next_in_turn.h"
#include "supervisor/saving/file/file_digests.h"

namespace omx {
namespace {

// The kernel's files show the present, as a clock does.
bool is_no_input(std::string_view path) { return is_system_path(path) || is_kernels_path(path); }

std::string below_root_of(HomePid reader, std::string_view path) {
    return fmt::format("/proc/{}/root{}", reader.value, path);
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
    return is_below_own_root ? below_root_of(reader, path) : path;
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
    if (input.has_changed(reader, mounts))
        needed_.insert(state.id);
    else
        inputs_.emplace(state.id, input);
    return inputs_.size() + needed_.size() <= kMostFiles;
}

bool InputFiles::add_lookup(HomePid reader, bool has_own_root, NameLookups::Lookup lookup) {
    auto& path = lookup.name.path;
    // A link in /proc may lead to any file.
    const bool leaves_kernel =
        is_kernels_path(path) && lookup.facts && S_ISREG(lookup.facts->st_mode) && lookup.facts->st_size > 0;
    if (leaves_kernel) needed_.insert({lookup.facts->st_dev, lookup.facts->st_ino});
    if (!path.starts_with('/') || (is_no_input(path) && !lookup.is_for_a_change) || is_kernels_path(path))
        return needed_.size() <= kMostFiles;
    if (has_own_root) path = below_root_of(reader, path);
    lookups_.add(reader, lookup);
    lookups_before_cut_.update(reader, lookup);
    return lookups_.size() <= kMostFiles;
}

bool InputFiles::add_listing(HomePid reader, const std::string& link) {
    std::error_code error;
    const std::string path = std::filesystem::read_symlink(link, error);
    struct statx found{};
    if (!path.starts_with('/') || is_no_input(path + "/") || !cached_statx(AT_FDCWD, link.c_str(), found)) return true;
    lookups_.add_listing(link, is_on_our_mount(found) ? path : below_root_of(reader, path));
    return lookups_.size() <= kMostFiles;
}

void InputFiles::before_change_in(int directory) {
    lookups_before_cut_.before_change_in(directory);
    lookups_.before_change_in(directory);
}

void InputFiles::ignore(FileId id) {
    inputs_.erase(id);
    ignored_.insert(id);
    lookups_before_cut_.note_written(id);
    lookups_.note_written(id);
}

bool InputFiles::note_created(FileId id) {
    if (inputs_.contains(id) || lookups_.has_found(id) || lookups_before_cut_.has_found(id)) return false;
    ignore(id);
    lookups_before_cut_.note_created(id);
    lookups_.note_created(id);
    return true;
}

void InputFiles::forget_created(FileId id) {
    ignored_.erase(id);
    needed_.erase(id);
    lookups_before_cut_.forget_created(id);
    lookups_.forget_created(id);
}

void InputFiles::forget_name(HomePid reader, bool has_own_root, const std::string& path) {
    const auto whole = has_own_root ? below_root_of(reader, path) : path;
    lookups_before_cut_.forget_name(whole);
    lookups_.forget_name(whole);
}

void InputFiles::bypass_link(HomePid reader, bool has_own_root, const std::string& link, const std::string& target) {
    const auto whole = [&](const std::string& path) { return has_own_root ? below_root_of(reader, path) : path; };
    lookups_.bypass_link(whole(link), whole(target));
}

bool InputFiles::is_needed(FileId id) const {
    return inputs_.contains(id) || ignored_.contains(id) || needed_.contains(id) || lookups_.has_found(id) ||
           lookups_before_cut_.has_found(id);
}

bool InputFiles::is_as_found(const struct stat& facts) const {
    const auto state = State::of(facts);
    if (ignored_.contains(state.id)) return true;
    const auto input = inputs_.find(state.id);
    return (input == inputs_.end() || input->second.state == state) && lookups_.is_as_found(facts) &&
           lookups_before_cut_.is_as_found(facts);
}

void InputFiles::cut() {
    for (auto& [id, input] : inputs_) input.is_read_since_cut = false;
    ignored_.clear();
    lookups_before_cut_ = std::exchange(lookups_, {});
}

void InputFiles::forget_before_cut() {
    std::erase_if(inputs_, [](const auto& each) { return !each.second.is_read_since_cut; });
    lookups_before_cut_ = {};
}

void InputFiles::remove_cut() {
    for (auto& [id, input] : inputs_) input.is_read_since_cut = true;
    lookups_before_cut_.append(std::move(lookups_));
    lookups_ = std::exchange(lookups_before_cut_, {});
}

Status InputFiles::check_some(HomePid reader, size_t most) {
    MountView mounts{HomeTid(reader.value)};
    for (size_t left = std::min(most, inputs_.size()); left > 0; left--) {
        const auto& input = next_in_turn(inputs_, checked_to_).second;
        if (input.has_changed(reader, mounts)) return input.complaint();
        if (input.is_fresh && !input.content)
            return fail(fmt::format("{} was read too soon after a change to show the next one", input.path));
    }
    OMX_TRY(lookups_before_cut_.check_some(reader, most));
    return lookups_.check_some(reader, most);
}

Status InputFiles::check_unseen_changes() const {
    OMX_TRY(lookups_before_cut_.check_unseen_changes());
    return lookups_.check_unseen_changes();
}

void InputFiles::ask_server(uint64_t server, std::function<Status()> check) {
    auto outcome = std::make_shared<Status>();
    auto work = [outcome, check = std::move(check)] { *outcome = check(); };
    auto done = [outcome, all = served_check_] {
        if (!*outcome) all->outcome = *outcome;
        all->awaited--;
    };
    if (FileThreads::of_this_process().run(server, std::move(work), done))
        served_check_->awaited++;
    else
        served_check_->outcome = fail("its inputs on a file server cannot be examined");
}

void InputFiles::ask_servers(HomePid reader) {
    served_check_ = std::make_shared<ServedCheck>();
    for (const auto& [id, each] : inputs_) {
        if (!each.is_served) continue;
        ask_server(id.device, [reader, input = each]() -> Status {
            struct stat facts{};
            const bool is_found = stat(input.path_from_here(reader).c_str(), &facts) == 0;
            return input.differs_from(is_found, facts) ? Status(input.complaint()) : Status();
        });
    }
    if (auto check = lookups_.plan_served_check(reader)) ask_server(kNameChecker, std::move(check));
}

std::optional<Status> InputFiles::check_for_rollback(HomePid reader) {
    if (!served_check_) ask_servers(reader);
    if (served_check_->awaited > 0) return std::nullopt;
    if (!served_check_->outcome) return served_check_->outcome;
    MountView mounts{HomeTid(reader.value)};
    for (const auto& [id, input] : inputs_)
        if (input.has_other_content(reader, mounts)) return input.complaint();
    const auto checked = check_some(reader, kMostFiles);
    return checked ? check_unseen_changes() : checked;
}

}  // namespace omx
