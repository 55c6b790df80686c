// The directories that a node exports, and the only way from a client's path to a file in them.
#pragma once
#include <memory>
#include "loader/procfs/maps.h"
#include "policy/rules/exports.h"
#include "protocol/base/unique_fd.h"
#include "protocol/files/requests.h"

namespace omx {

struct Export {
    ExportRule rule;
    UniqueFd root;
};

struct ExportedFile {
    const Export* in = nullptr;
    std::shared_ptr<UniqueFd> file;

    [[nodiscard]] int fd() const { return file->get(); }
    // It leads to the file itself, even if that is a symbolic link.
    [[nodiscard]] std::string link() const { return fmt::format("/proc/self/fd/{}", fd()); }
    // Neither "..", nor a symbolic link, nor a mount leads out. The error is an errno.
    [[nodiscard]] std::expected<ExportedFile, int> open_below(const std::string& path, uint64_t flags,
                                                              uint64_t mode = 0) const;
    [[nodiscard]] files::FileResponse attributes() const;
    [[nodiscard]] FileId id() const;
    // Another open file with the same access, or else another descriptor of the same one.
    [[nodiscard]] UniqueFd open_again() const;
};

class ExportTree {
public:
    // `secrets` is a directory that no export may contain.
    static Result<ExportTree> open(const std::vector<std::string>& rules, const std::string& secrets);

    [[nodiscard]] std::string names_for(const Visitor&) const;
    [[nodiscard]] std::expected<ExportedFile, int> find(const files::Target&, const Visitor&) const;

private:
    std::vector<Export> exports_;
};

}  // namespace omx
