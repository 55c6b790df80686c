#include "remote/files/exports/export_tree.h"

#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/syscall.h>

#include <algorithm>
#include <filesystem>

namespace omx {
namespace {

std::expected<ExportedFile, int> open_beneath(const Export* in, int directory, const std::string& path, uint64_t flags,
                                              uint64_t mode) {
    open_how how{flags | O_CLOEXEC | O_NOFOLLOW, mode, RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
    UniqueFd file(static_cast<int>(syscall(SYS_openat2, directory, path.c_str(), &how, sizeof how)));
    if (!file) return std::unexpected(errno == EXDEV ? EACCES : errno);
    return ExportedFile{in, std::make_shared<UniqueFd>(std::move(file))};
}

bool contains(const std::filesystem::path& outer, const std::filesystem::path& inner) {
    std::error_code unknown;
    for (auto at = std::filesystem::weakly_canonical(inner, unknown); !at.empty(); at = at.parent_path()) {
        if (std::filesystem::equivalent(at, outer, unknown)) return true;
        if (at == at.root_path()) break;
    }
    return false;
}

}  // namespace

std::expected<ExportedFile, int> ExportedFile::open_below(const std::string& path, uint64_t flags,
                                                          uint64_t mode) const {
    return open_beneath(in, fd(), path, flags, mode);
}

files::FileResponse ExportedFile::attributes() const {
    files::FileResponse response;
    struct statx birth{};
    if (fstat(fd(), &response.facts) < 0) return {errno};
    response.generation = response.facts.st_mode & S_IFMT;
    if (statx(fd(), "", AT_EMPTY_PATH, STATX_BTIME, &birth) == 0 && (birth.stx_mask & STATX_BTIME))
        response.generation += static_cast<uint64_t>(birth.stx_btime.tv_sec) << 32 | birth.stx_btime.tv_nsec;
    return response;
}

FileId ExportedFile::id() const {
    struct stat facts{};
    fstat(fd(), &facts);
    return {facts.st_dev, facts.st_ino};
}

UniqueFd ExportedFile::open_again() const {
    UniqueFd again(open(link().c_str(), (fcntl(fd(), F_GETFL) & ~O_NOFOLLOW) | O_CLOEXEC));
    return again ? std::move(again) : UniqueFd(fcntl(fd(), F_DUPFD_CLOEXEC, 0));
}

Result<ExportTree> ExportTree::open(const std::vector<std::string>& rules, const std::string& secrets) {
    ExportTree tree;
    for (const auto& text : rules) {
        auto rule = OMX_VALUE(ExportRule::parse(text));
        UniqueFd root(::open(rule.path.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
        if (!root)
            return fail_errno(fmt::format("export {}: can't use the directory {}", rule.name, printable(rule.path)));
        if (std::ranges::any_of(tree.exports_, [&](auto& other) { return other.rule.name == rule.name; }))
            return fail(fmt::format("two exports are named {}; rename one", rule.name));
        if (contains(rule.path, secrets))
            return fail(
                fmt::format("export {} would contain this node's keys and policy in {}; choose a directory beside that",
                            rule.name, printable(secrets)));
        tree.exports_.push_back({std::move(rule), std::move(root)});
    }
    return tree;
}

std::string ExportTree::names_for(const Visitor& visitor) const {
    std::string names;
    for (const auto& each : exports_)
        if (each.rule.admits(visitor)) names += each.rule.name + '\0';
    return names;
}

// ESTALE makes the client's kernel look the path up again.
std::expected<ExportedFile, int> ExportTree::find(const files::Target& target, const Visitor& visitor) const {
    auto path = as_text(target.path), name = path.substr(0, path.find('/'));
    auto in = std::ranges::find(exports_, name, [](auto& each) { return each.rule.name; });
    if (in == exports_.end() || !in->rule.admits(visitor)) return std::unexpected(ENOENT);
    auto found = open_beneath(&*in, in->root.get(), "." + path.substr(name.size()), O_PATH, 0);
    if (!found)
        return std::unexpected(
            found.error() == ENOENT || found.error() == ENOTDIR || found.error() == ELOOP ? ESTALE : found.error());
    auto now = found->attributes();
    if (target.generation && (now.facts.st_ino != target.inode || now.generation != target.generation))
        return std::unexpected(ESTALE);
    return found;
}

}  // namespace omx
