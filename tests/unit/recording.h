// A file in tests/samples with one message on each line: its name, and its bytes in hexadecimal.
#pragma once
#include <doctest/doctest.h>

#include <filesystem>
#include <fstream>
#include <map>

#include "protocol/security/hex.h"
#include "protocol/wire/frames.h"

inline std::filesystem::path sample_path(const char* name) {
    return std::filesystem::path(__FILE__).parent_path() / "../samples" / name;
}

class Recording {
public:
    explicit Recording(const char* name) {
        std::ifstream file(sample_path(name));
        for (std::string frame, body; file >> frame >> body;) bodies_[frame] = body;
    }

    void check_bytes(const std::string& name, omx::View body) {
        std::string text;
        for (auto byte : body) text += omx::to_hex(std::to_integer<uint8_t>(byte));
        auto recorded = bodies_.extract(name);
        CHECK_MESSAGE((recorded && recorded.mapped() == text), "it is now: ", name, " ", text);
    }

    template <class Body>
    void check(const std::string& name, const Body& sample) {
        auto body = omx::to_bytes(sample);
        check_bytes(name, body);
        auto decoded = omx::decode<Body>(omx::View(body));
        CHECK_MESSAGE((decoded && omx::to_bytes(*decoded) == body), name);
    }

    // For a message that has random parts, and so can only be read.
    omx::Bytes take(const std::string& name) {
        auto recorded = bodies_.extract(name);
        std::string text = recorded ? recorded.mapped() : "";
        omx::Bytes bytes;
        for (size_t at = 0; at < text.size(); at += 2)
            bytes.push_back(std::byte(omx::from_hex<uint8_t>(text.substr(at, 2)).value_or(0)));
        return bytes;
    }

    [[nodiscard]] bool is_used_up() const { return bodies_.empty(); }

private:
    std::map<std::string, std::string> bodies_;
};
