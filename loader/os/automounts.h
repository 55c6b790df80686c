// Lookups that pass an automounter's directories (docs/internals/file-servers.md#automounters). An ordinary one may
// start a mount, and waits while the automounter mounts or unmounts there. Only the thread that traces may use this.
#pragma once
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>

#include "protocol/base/unique_fd.h"

namespace omx {

// The autofs mounts of one namespace, and the mounts that lie on them.
class Automounts {
public:
    explicit Automounts(std::string_view mountinfo);

    // The beginning of an absolute path that has all the names on which an automounter may act. It may be empty.
    [[nodiscard]] std::string_view managed_part(std::string_view path) const;
    // Whether an automounter may act on this name of an open directory that is not on autofs itself.
    [[nodiscard]] bool manages(int directory, std::string_view name) const;
    [[nodiscard]] bool is_autofs(uint64_t mount) const { return autofs_.contains(mount); }
    // Whether an automounter has made that mount or one above it.
    [[nodiscard]] bool may_expire(uint64_t mount) const { return expiring_.contains(mount); }

private:
    enum class Top : uint8_t { autofs, other };

    std::map<std::string, Top, std::less<>> places_;
    std::set<std::string, std::less<>> last_names_;
    std::set<uint64_t> autofs_, expiring_;
};

// Those of this process as they are now.
const Automounts& own_automounts();

// Another name for an absolute path without links and dots, whose lookup involves no automounter. It keeps the mount
// busy, so it must not outlive the calls that need it.
class MountedPath {
public:
    // It saves two system calls to know that no automounter is on the way.
    explicit MountedPath(const std::string& path, bool may_pass_autofs = true);

    // False if an automount on the way is absent, served, or being mounted or unmounted. The text is then empty.
    explicit operator bool() const { return !text_.empty(); }
    [[nodiscard]] const std::string& text() const { return text_; }
    [[nodiscard]] const char* c_str() const { return text_.c_str(); }
    [[nodiscard]] bool passes_autofs() const { return start_.valid(); }

private:
    UniqueFd start_;
    std::string text_;
};

}  // namespace omx
