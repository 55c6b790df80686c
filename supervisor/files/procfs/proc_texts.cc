#include "supervisor/files/procfs/proc_texts.h"

#include <fmt/format.h>
#include <linux/kcmp.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <filesystem>
#include <optional>

#include "loader/os/process_locks.h"

namespace omx {

static std::filesystem::path link_of(HomePid pid, int number) {
    std::error_code closed;
    return std::filesystem::read_symlink(fmt::format("/proc/{}/fd/{}", pid.value, number), closed);
}

bool is_same_open_file(HomePid pid, int number, HomeTid other, int its_number) {
    auto compare = [=] { return syscall(SYS_kcmp, pid.value, other.value, KCMP_FILE, number, its_number) == 0 ? "same" : ""; };
    return ask_unless_locked(other, compare) == "same";
}

const std::string* ProcTexts::find(HomePid reader, int number, ino_t inode) {
    auto best = kept_.end();
    for (auto k = kept_.begin(); k != kept_.end(); ++k) {
        if (k->reader != reader || k->inode != inode) continue;
        if (best == kept_.end() || best->text.empty() || k->number == number) best = k;
        if (k->number == number) break;
    }
    if (best == kept_.end() || best->text.empty()) return nullptr;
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

const std::string& ProcTexts::keep(ProcText read) {
    auto& text = keep(read.reader, read.number, read.inode, std::move(read.text));
    kept_.front().is_finished = read.is_finished;
    return text;
}

const std::string* ProcTexts::find_for_read(HomePid reader, int number, ino_t inode, uint64_t offset) {
    auto has_it_open = [&](const ProcText& k) {
        return k.inode == inode && is_same_open_file(reader, number, HomeTid(k.reader.value), k.number);
    };
    auto text = find(reader, number, inode);
    if (!text && offset > 0) {
        auto inherited = std::ranges::find_if(kept_, has_it_open);
        if (inherited == kept_.end() || inherited->text.empty() || offset < inherited->passed) return nullptr;
        return &keep(reader, number, inode, inherited->text);
    }
    if (!text || (offset > 0 && offset >= kept_.front().passed)) return text;
    // The number of an outdated text may later become a duplicate of this descriptor.
    std::erase_if(kept_, [&](const ProcText& k) {
        if (k.reader != reader || k.inode != inode) return false;
        bool is_outdated = has_it_open(k) || link_of(reader, k.number) != link_of(reader, number);
        if (is_outdated) bytes_ -= k.text.size();
        return is_outdated;
    });
    keep(reader, number, inode, "");  // It keeps `find` from taking the text of another descriptor.
    return nullptr;
}

void ProcTexts::note_read(uint64_t offset) {
    auto& read = kept_.front();
    read.is_finished = offset >= read.text.size();
    read.passed = std::min(offset + 1, read.text.size());
}

void ProcTexts::forget_reads(HomePid reader) {
    for (auto& read : kept_)
        if (read.reader == reader) read.passed = 0;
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

uint64_t continuation(std::string_view text, uint64_t offset, std::string_view now) {
    if (offset > 0 && offset >= text.size()) return now.size();
    auto before = mappings_in(text), after = mappings_in(now);
    if (offset == 0 || before.empty() || after.empty()) return offset;
    // Both texts have their end in common at least.
    before.push_back({UINT64_MAX, text.size()}), after.push_back({UINT64_MAX, now.size()});
    auto find = [&](const Entry& e) { return std::ranges::lower_bound(after.begin() + 1, after.end(), e.address, {}, &Entry::address); };
    auto next = std::ranges::lower_bound(before, offset, {}, &Entry::at);
    auto common = std::find_if(next, before.end(), [&](const Entry& e) { return find(e)->address == e.address; });
    auto same = find(*common);
    auto rest = text.substr(offset, common->at - offset);
    auto previous = now.substr((same - 1)->at, same->at - (same - 1)->at);
    if (previous.ends_with(rest)) return same->at - rest.size();
    // Its line is ended as well as that can be done.
    bool is_alike = common == next && next != before.begin() && next->at - (next - 1)->at == previous.size();
    return same->at - (is_alike ? rest.size() : text[offset - 1] != '\n');
}

}  // namespace omx
