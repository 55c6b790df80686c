#include "supervisor/fs/proc_texts.h"

#include <algorithm>
#include <charconv>
#include <optional>

namespace omx {

const std::string* ProcTexts::find(HomePid reader, int number, ino_t inode) {
    auto best = kept_.end();
    for (auto k = kept_.begin(); k != kept_.end(); ++k) {
        if (k->reader != reader || k->inode != inode) continue;
        if (best == kept_.end() || k->number == number) best = k;
        if (k->number == number) break;
    }
    if (best == kept_.end()) return nullptr;
    kept_.splice(kept_.begin(), kept_, best);
    return &kept_.front().text;
}

const std::string& ProcTexts::keep(HomePid reader, int number, ino_t inode, std::string text) {
    auto same = std::ranges::find_if(
        kept_, [&](auto& k) { return k.reader == reader && k.number == number && k.inode == inode; });
    if (same != kept_.end()) {
        bytes_ -= same->text.size();
        kept_.erase(same);
    }
    bytes_ += text.size();
    kept_.push_front({reader, number, inode, std::move(text)});
    while (kept_.size() > 1 && (kept_.size() > kMost || bytes_ > kMostBytes)) {
        bytes_ -= kept_.back().text.size();
        kept_.pop_back();
    }
    return kept_.front().text;
}

std::vector<ProcText> ProcTexts::take(HomePid reader) {
    std::vector<ProcText> his;
    std::erase_if(kept_, [&](auto& k) {
        if (k.reader != reader) return false;
        bytes_ -= k.text.size();
        his.push_back(std::move(k));
        return true;
    });
    return his;
}

namespace {

// "7f12a000-7f12b000 r-xp …": where that mapping begins. In smaps its other lines follow.
std::optional<uint64_t> begins_mapping(std::string_view line) {
    uint64_t address = 0;
    auto [end, error] = std::from_chars(line.data(), line.data() + line.size(), address, 16);
    if (error != std::errc() || end == line.data() + line.size() || *end != '-') return std::nullopt;
    return address;
}

struct Entry {
    uint64_t address, at;           // in the text
};

std::vector<Entry> mappings_in(std::string_view text) {
    std::vector<Entry> found;
    for (size_t at = 0; at < text.size(); at = std::min(text.find('\n', at), text.size() - 1) + 1)
        if (auto address = begins_mapping(text.substr(at))) found.push_back({*address, at});
    return found;
}

}  // namespace

uint64_t same_place(std::string_view text, uint64_t offset, std::string_view now) {
    auto before = mappings_in(text), after = mappings_in(now);
    if (offset == 0 || before.empty() || after.empty()) return offset;
    if (offset >= text.size()) return now.size();
    auto next = std::ranges::upper_bound(before, offset, {}, &Entry::at);
    auto last = next == before.begin() ? next : next - 1;
    auto same = std::ranges::lower_bound(after, last->address, {}, &Entry::address);
    if (same == after.end()) return now.size();
    uint64_t end = same + 1 == after.end() ? now.size() : (same + 1)->at;
    if (same->address != last->address || offset < last->at) return same->at;
    return std::min(same->at + (offset - last->at), end);
}

}  // namespace omx
