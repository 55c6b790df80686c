#include "loader/os/mountinfo.h"

#include <sys/sysmacros.h>

#include <charconv>
#include <sstream>

namespace omx {
namespace {

std::string unescape_mount_path(std::string_view text) {
    constexpr size_t kEscapeBytes = 4;
    constexpr int kOctal = 8;
    std::string path;
    while (!text.empty()) {
        auto code = static_cast<unsigned char>(text.front());
        bool is_escape = code == '\\' && text.size() >= kEscapeBytes;
        if (is_escape) std::from_chars(text.data() + 1, text.data() + kEscapeBytes, code, kOctal);
        path += static_cast<char>(code);
        text.remove_prefix(is_escape ? kEscapeBytes : 1);
    }
    return path;
}

}  // namespace

std::vector<MountEntry> parse_mountinfo(std::string_view text) {
    std::vector<MountEntry> mounts;
    std::istringstream lines{std::string(text)};
    for (std::string line; std::getline(lines, line);) {
        MountEntry mount;
        unsigned major = 0, minor = 0;
        char colon = 0;
        std::istringstream fields(line);
        fields >> mount.id >> mount.parent >> major >> colon >> minor >> mount.root >> mount.place >> mount.options;
        fields.seekg(static_cast<std::streamoff>(line.find(" - ")));
        if (std::string dash; !(fields >> dash >> mount.type)) continue;
        mount.device = makedev(major, minor);
        mount.place = unescape_mount_path(mount.place);
        mount.options = "," + mount.options + ",";
        mount.system_options = "," + line.substr(line.rfind(' ') + 1) + ",";
        mounts.push_back(std::move(mount));
    }
    return mounts;
}

}  // namespace omx
