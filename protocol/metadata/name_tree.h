#pragma once
#include "protocol/metadata/names.h"
#include <map>
#include <string_view>

namespace omx {

// The names that have been told. Both ends have one, and the same is told to both.
class NameTree {
public:
    NameTree() { root_.kind = NameKind::directory; }
    void tell(const ToldDirectory&);
    void clear() { root_.below.clear(), root_.has_all = false, size_ = 0; }
    size_t size() const { return size_; }

    struct Found {
        NameKind kind = NameKind::unknown;
        bool through_file = false;        // there is nothing, because a part of the path is no directory
        bool through_link = false;        // one lay on the way
        std::string_view target{};        // of a link; this and the next until it is told of anew
        const struct stat* facts = nullptr;
        const StatxExtras* extras = nullptr;
        uint8_t permits = 0;
        PinId pin = 0;
        std::string path{};               // of a file or directory
        std::string unknown{};            // the path of the first name on the way that home has to look at; empty: it can't help
    };
    // As the kernel walks it (path_resolution(7)). `from`: where a relative path begins; empty: not known.
    Found find(std::string_view path, std::string_view from, bool follows) const;
    // Whether anything has been said of it, be it that it isn't there.
    bool knows(std::string_view directory, std::string_view name) const;

private:
    struct Name {
        NameKind kind = NameKind::unknown;
        bool has_all = false;
        std::string target{};
        std::optional<struct stat> facts{};
        std::optional<StatxExtras> extras{};
        uint8_t permits = 0;
        PinId pin = 0;
        std::map<std::string, Name, std::less<>> below{};
        size_t size() const;
    };
    struct Walk;
    Found find(Walk&, std::string_view path, std::string_view from, bool follows) const;
    const Name* directory(std::string_view path) const;

    Name root_;
    size_t size_ = 0;
};

}  // namespace omx
