// Machine code of x86-64: what has to be known of a guest's to rewrite it, and how ours is written.
#pragma once
#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include <cstring>
#include <initializer_list>
#include <span>

namespace omx {

// Instructions are not decoded: whatever bytes could be a jump to there count as one. That refuses a site too many at
// times, never one too few.
class Jumps {
public:
    Jumps(View code, uint64_t start, uint64_t site, size_t bytes) : code_(code), start_(start), site_(site), bytes_(bytes) {}
    bool any() const {
        for (size_t i = 0; i + 1 < code_.size(); i++) {
            auto first = byte(i), second = byte(i + 1);
            bool is_short = first == 0xeb || (first >= 0x70 && first <= 0x7f) || (first >= 0xe0 && first <= 0xe3);
            if (is_short && inside(i + 2 + static_cast<uint64_t>(int64_t{static_cast<int8_t>(second)}))) return true;
            if ((first == 0xe9 || first == 0xe8) && leads_inside(i + 1)) return true;
            if (first == 0x0f && second >= 0x80 && second <= 0x8f && leads_inside(i + 2)) return true;
        }
        return false;
    }

private:
    uint8_t byte(size_t i) const { return std::to_integer<uint8_t>(code_[i]); }
    bool inside(uint64_t target) const { return start_ + target > site_ && start_ + target < site_ + bytes_; }
    bool leads_inside(size_t distance_at) const {
        int32_t distance;
        if (distance_at + sizeof distance > code_.size()) return false;
        std::memcpy(&distance, code_.data() + distance_at, sizeof distance);
        return inside(distance_at + sizeof distance + static_cast<uint64_t>(int64_t{distance}));
    }

    View code_;
    uint64_t start_, site_;
    size_t bytes_;
};

// Machine code, piece by piece.
class Assembler {
public:
    explicit Assembler(uint64_t at) : at_(at) {}
    Assembler& bytes(std::initializer_list<uint8_t> list) {
        for (auto b : list) out_.push_back(std::byte{b});
        return *this;
    }
    Assembler& raw(View v) {
        out_.insert(out_.end(), v.begin(), v.end());
        return *this;
    }
    template <class T> Assembler& word(T v) { return raw(std::as_bytes(std::span(&v, 1))); }
    Assembler& address(uint64_t v) { return word(static_cast<uint32_t>(v)); }
    // From the end of the word that holds it.
    Assembler& distance(uint64_t to) { return word(static_cast<int32_t>(to - (here() + 4))); }
    Assembler& must_be_at(uint64_t offset) {
        OMX_CHECK(out_.size() == offset, "laying out a stub");
        return *this;
    }
    uint64_t here() const { return at_ + out_.size(); }
    Bytes take() { return std::move(out_); }

private:
    uint64_t at_;
    Bytes out_;
};

}  // namespace omx
