#include "supervisor/base/slow_io/report_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <sstream>

#include "protocol/base/text.h"
#include "protocol/base/words.h"

namespace omx {
namespace {

enum class FormerContent : uint8_t { none, report, callers_output, foreign };

bool is_trace_line(std::string_view line) {
    std::istringstream words{std::string(line)};
    unsigned tid = 0;
    std::string place, call;
    return words >> tid >> place >> call && call.contains('(') && line.contains(") = ");
}

// A report may have been reformatted since, as by jq or an editor for pictures.
bool begins_like_report(std::string_view text) {
    text.remove_prefix(std::min(text.find_first_not_of(" \t\r\n"), text.size()));
    if (text.starts_with('{')) return text.contains("\"round_trips\"");
    if (text.starts_with('<')) return text.contains("<svg") && text.contains("<marker") && text.contains(R"(id="tip")");
    return text.empty() || is_trace_line(text.substr(0, text.find('\n')));
}

bool is_written_through(int fd, const struct stat& file) {
    struct stat other{};
    return fstat(fd, &other) == 0 && other.st_dev == file.st_dev && other.st_ino == file.st_ino &&
           (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY;
}

bool is_inherited_output(const struct stat& file) {
    std::error_code unlisted;
    for (std::filesystem::directory_iterator entry("/proc/self/fd", unlisted), end; entry != end;
         entry.increment(unlisted))
        if (is_written_through(static_cast<int>(std::strtol(entry->path().filename().c_str(), nullptr, 10)), file))
            return true;
    return false;
}

FormerContent former_content_of(const std::string& path) {
    using enum FormerContent;
    constexpr size_t kMostBytesRead = 64 << 10;
    struct stat about{};
    if (stat(path.c_str(), &about) != 0) return none;
    if (S_ISBLK(about.st_mode)) return foreign;
    if (!S_ISREG(about.st_mode) || about.st_size == 0) return none;
    if (is_written_through(STDOUT_FILENO, about) || is_written_through(STDERR_FILENO, about)) return callers_output;
    UniqueFd file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY));
    std::string text(kMostBytesRead, '\0');
    auto bytes = read(file.get(), text.data(), text.size());
    // Of a file that may only be written, nothing but the mode tells.
    if (bytes < 0) return about.st_mode & S_IXUSR ? foreign : report;
    text.resize(static_cast<size_t>(bytes));
    if (begins_like_report(text)) return report;
    return is_inherited_output(about) ? callers_output : foreign;
}

}  // namespace

Status check_output(std::string_view option, const std::optional<std::string>& where) {
    if (!where || former_content_of(*where) != FormerContent::foreign) return {};
    return fail(
        fmt::format("{0} would overwrite {1}, which is not a report of an earlier run; name another file with "
                    "{0}=FILE, or remove that one",
                    option, printable(*where)));
}

bool names_other_picture_format(const std::string& path) {
    constexpr std::array kEndings{".png", ".jpg",  ".jpeg", ".gif", ".webp", ".avif", ".bmp",
                                  ".tif", ".tiff", ".pdf",  ".ps",  ".eps",  ".svgz"};
    return std::ranges::contains(kEndings, lower_case(std::filesystem::path(path).extension().native()));
}

Result<UniqueFd> open_output(const std::optional<std::string>& where) {
    if (!where) return UniqueFd();
    int truncates = former_content_of(*where) == FormerContent::report ? O_TRUNC : 0;
    UniqueFd fd(where->empty() ? fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 3)
                               : open(where->c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | truncates, 0666));
    if (!fd) return fail_errno(fmt::format("can't write {}", where->empty() ? "to standard error" : *where));
    return fd;
}

}  // namespace omx
