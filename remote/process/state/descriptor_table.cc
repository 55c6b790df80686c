#include "remote/process/state/descriptor_table.h"

#include <fcntl.h>

#include <algorithm>

#include "protocol/metadata/messages.h"

namespace omx {

uint64_t OpenFile::next_serial() {
    static uint64_t last = 0;
    return ++last;
}

Descriptor* DescriptorTable::find(int fd) {
    auto found = used_.find(fd);
    return found == used_.end() ? nullptr : &found->second;
}

OpenFile* DescriptorTable::file(int fd) {
    auto* descriptor = find(fd);
    return descriptor ? descriptor->file.get() : nullptr;
}

bool DescriptorTable::is_sole(int fd) {
    const auto* descriptor = find(fd);
    return descriptor && descriptor->file.use_count() == 1 && descriptor->file->is_confined;
}

std::vector<int> DescriptorTable::descriptors_of_input(int fd) {
    const auto* given = find(fd);
    if (!given || !given->file || !given->file->is_confined) return {};
    if (given->file->type != S_IFREG || (given->file->flags.value_or(O_RDWR) & O_ACCMODE) != O_RDONLY) return {};
    if (is_sole(fd)) return {fd};
    std::vector<int> all;
    for (const auto& [number, descriptor] : used_)
        if (descriptor.file == given->file) all.push_back(number);
    return std::ssize(all) == given->file.use_count() ? all : std::vector<int>();
}

int DescriptorTable::first_unused(int from) const {
    for (auto at = used_.lower_bound(from); at != used_.end() && at->first == from; ++at) from++;
    return from;
}

std::optional<int> DescriptorTable::lowest_free(int from) const {
    int fd = first_unused(from);
    return is_free(fd) ? std::optional(fd) : std::nullopt;
}

uint64_t DescriptorTable::lowest_free_bits() const {
    constexpr int kBits = 64;
    uint64_t bits = known_below_ >= kBits ? ~uint64_t{0} : (uint64_t{1} << known_below_) - 1;
    for (auto at = used_.lower_bound(0); at != used_.end() && at->first < kBits; ++at)
        bits &= ~(uint64_t{1} << at->first);
    return bits;
}

void DescriptorTable::put(int fd, Descriptor descriptor) {
    newest_ = fd;
    changes_++;
    used_.insert_or_assign(fd, std::move(descriptor));
}

void DescriptorTable::confine(int fd, int flags) {
    if (!find(fd)) put(fd, {});
    auto& file = find(fd)->file;
    if (!file) file = std::make_shared<OpenFile>();
    file->type = S_IFREG;
    file->is_confined = true;
    file->flags = flags;
}

void DescriptorTable::close(int fd) {
    changes_++;
    used_.erase(fd);
    last_close_ = std::chrono::steady_clock::now();
}

void DescriptorTable::doubt_from(int fd) {
    changes_++;
    known_below_ = std::clamp(fd, 0, known_below_);
}

void DescriptorTable::forget(int first, int last) {
    replacements_ += first != last || !used_.contains(first);
    doubt_from(first);
    for (auto at = used_.lower_bound(first); at != used_.end() && at->first <= last; at = used_.erase(at))
        if (at->second.file) at->second.file->escape();
}

void DescriptorTable::forget_all_but_inputs() {
    std::vector<int> numbers;
    for (const auto& [fd, descriptor] : used_)
        if (!descriptors_of_input(fd).empty()) numbers.push_back(fd);
    std::map<int, Descriptor> inputs;
    for (int fd : numbers) inputs[fd].file = std::move(used_[fd].file);
    forget_all();
    used_ = std::move(inputs);
    for (const auto& [fd, input] : used_) {
        input.file->offset.reset();
        input.file->cached.reset();
        input.file->is_pinned = false;
    }
}

void DescriptorTable::let_all_escape() {
    replacements_++;
    for (auto& [fd, descriptor] : used_)
        if (descriptor.file) descriptor.file->escape();
}

DescriptorTable::Ticket DescriptorTable::suspend() {
    Ticket ticket{.known_below = known_below_};
    doubt_from(first_unused(0));
    return ticket;
}

bool DescriptorTable::resume(const Ticket& ticket) {
    if (ticket.changes != changes_) return false;
    known_below_ = ticket.known_below;
    return true;
}

void DescriptorTable::note_lowest(int fd) {
    if (fd >= cache::kMaxDescriptor) return;
    for (int lower = known_below_; lower < fd; lower++) used_.try_emplace(lower);
    known_below_ = std::max(known_below_, fd + 1);
}

void DescriptorTable::reconcile(std::map<int, Descriptor> open, int limit) {
    known_below_ = std::clamp(limit, 0, cache::kMaxDescriptor);
    for (auto& [fd, former] : used_) {
        if (!former.file) continue;
        if (auto kept = open.find(fd); kept != open.end()) {
            if (!former.file->is_confined || !former.file->cached) former.file->cached = kept->second.file->cached;
            kept->second.file = former.file;
        } else if (fd >= known_below_) {
            former.file->escape();
        }
    }
    used_ = std::move(open);
    changes_++, replacements_++;
}

}  // namespace omx
