#include "protocol/security/private_file.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/fsuid.h>
#include <sys/stat.h>

#include "protocol/base/descriptor_io.h"
#include "protocol/base/text.h"
#include "protocol/base/unique_fd.h"
#include "protocol/base/words.h"

namespace omx {

namespace {

constexpr std::string_view kFileVersion = "1", kByteOrderMark = "\xef\xbb\xbf";

// Root must not follow the owner's links with its own rights.
class AccessAs {
public:
    explicit AccessAs(uid_t owner) : before_(static_cast<uid_t>(setfsuid(owner))) {}
    ~AccessAs() { setfsuid(before_); }
    AccessAs(const AccessAs&) = delete;
    AccessAs& operator=(const AccessAs&) = delete;

private:
    uid_t before_;
};

std::string_view take_line(std::string_view& text) { return stripped(take_until(text, '\n')); }

}  // namespace

Result<PrivateFile::Lines> PrivateFile::parse(std::string_view text, std::string_view kind) {
    if (text.starts_with(kByteOrderMark)) text.remove_prefix(kByteOrderMark.size());
    auto head = take_line(text);
    auto expected = fmt::format("omxsup {} ", kind);
    if (!head.starts_with(expected))
        return fail(fmt::format("does not begin with '{}{}'; restore it from a backup", expected, kFileVersion));
    if (auto version = head.substr(expected.size()); version != kFileVersion)
        return fail(fmt::format("has format {}, which needs a newer omxsup", printable(version.substr(0, 20))));
    Lines lines;
    while (!text.empty())
        if (auto line = take_line(text); !line.empty()) lines.emplace_back(line);
    return lines;
}

bool PrivateFile::exists() const { return access(path_.c_str(), F_OK) == 0; }

Result<PrivateFile::Lines> PrivateFile::read() const {
    AccessAs rights(owner_);
    UniqueFd file(open(path_.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
    if (!file && errno == ENOENT) return Lines();
    struct stat about{};
    auto name = printable(path_.string());
    if (!file || fstat(file.get(), &about) != 0) return fail_errno("can't read " + name);
    if (about.st_uid != owner_)
        return fail(fmt::format("{} belongs to user {}; use your own keys", name, about.st_uid));
    if (about.st_mode & 077) return fail(fmt::format("{0} is open to other users; run `chmod 600 {0}`", name));
    if (!S_ISREG(about.st_mode) || std::cmp_greater(about.st_size, kMaxBytes))
        return fail(fmt::format("{} is not a regular file of at most {} MiB", name, kMaxBytes >> 20));
    std::string text(static_cast<size_t>(about.st_size), '\0');
    if (::read(file.get(), text.data(), text.size()) != about.st_size) return fail_errno("can't read " + name);
    auto lines = parse(text, path_.filename().string());
    return lines ? lines : fail(fmt::format("{} {}", name, lines.error().what));
}

Status PrivateFile::update(const std::function<Status(Lines&)>& change) const {
    AccessAs rights(owner_);
    auto directory = path_.parent_path();
    std::error_code ignored;
    std::filesystem::create_directories(directory.parent_path(), ignored);
    mkdir(directory.c_str(), 0755);  // Other users' commands read policy.toml here.
    // Not the directory itself, because NFS locks only files that are open for writing.
    UniqueFd lock(open((directory / "lock").c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
    if (!lock || flock(lock.get(), LOCK_EX) != 0) return fail_errno("can't write to " + printable(directory.string()));
    auto before = OMX_VALUE(read());
    auto lines = before;
    OMX_TRY(change(lines));
    return lines == before ? Status() : replace(lines);
}

Status PrivateFile::replace(const Lines& lines) const {
    auto text = fmt::format("omxsup {} {}\n", path_.filename().string(), kFileVersion);
    for (const auto& line : lines) text += line + '\n';
    auto name = printable(path_.string());
    if (text.size() > kMaxBytes) return fail(fmt::format("{} would have more than {} MiB", name, kMaxBytes >> 20));
    return replace_file(path_, text, "can't write " + name, [](int file) { return fsync(file) == 0; });
}

std::unexpected<Error> PrivateFile::damaged(size_t record) const {
    return fail(
        fmt::format("{}: line {} is damaged; restore the file from a backup", printable(path_.string()), record + 2));
}

}  // namespace omx
