#include "remote/fs/name_board.h"
#include <algorithm>
#include <atomic>
#include <bit>
#include <map>

namespace omx {

namespace {
// As the kernel would walk it, without a detour: no part of it is empty, "." or "..".
bool is_plain(std::string_view path) {
    if (path.size() < 2 || path.front() != '/' || path.size() > OMX_NAME_LONGEST) return false;
    while (!path.empty()) {
        path.remove_prefix(1);
        auto part = path.substr(0, path.find('/'));
        if (part.empty() || part == "." || part == "..") return false;
        path.remove_prefix(part.size());
    }
    return true;
}

uint32_t hash_of(std::string_view path) {
    uint32_t hash = OMX_HASH_BEGIN;
    for (char c : path) hash = omx_hash(hash, c);
    return hash;
}
}  // namespace

// A guest on another CPU may be reading it: it looks at `changes` before and behind that.
void NameBoard::write(omx_name& name, std::string_view path, uint32_t hash, uint16_t error, const struct stat* facts) {
    std::atomic_ref changes(name.changes);
    auto now = changes.load(std::memory_order_relaxed);
    changes.store(now + 1, std::memory_order_relaxed);
    std::atomic_thread_fence(std::memory_order_release);
    std::ranges::copy(path, name.path);
    name.hash = hash, name.length = static_cast<uint16_t>(path.size()), name.error = error;
    name.facts = facts ? std::bit_cast<omx_name::omx_facts>(*facts) : omx_name::omx_facts{};
    changes.store(now + 2, std::memory_order_release);
}

void NameBoard::put(std::string_view path, uint16_t error, const struct stat* facts) {
    if (!names_ || !is_plain(path)) return;
    auto hash = hash_of(path);
    auto first = static_cast<uint16_t>(hash % OMX_NAMES), second = static_cast<uint16_t>((hash ^ 1) % OMX_NAMES);
    auto holds = [&](uint16_t at) { return std::string_view(names_[at].path, names_[at].length) == path; };
    if (holds(first) || holds(second)) return;
    auto at = names_[first].length == 0 ? first : second;
    if (names_[at].length == 0) used_.push_back(at);
    write(names_[at], path, hash, error, facts);
}

void NameBoard::take_back(const ToldDirectory& told) {
    std::map<std::string_view, bool> below_too;          // not of what was a directory, and still is
    for (auto& n : told.names) below_too[n.name] |= !n.facts;
    std::string_view in = told.path == "/" ? std::string_view() : told.path;
    std::erase_if(used_, [&](uint16_t at) {
        std::string_view path(names_[at].path, names_[at].length);
        if (!path.starts_with(in) || path.size() <= in.size() || path[in.size()] != '/') return false;
        path.remove_prefix(in.size() + 1);
        auto name = below_too.find(path.substr(0, path.find('/')));
        if (name == below_too.end() || (path.contains('/') && !name->second)) return false;
        write(names_[at], {}, 0, 0);
        return true;
    });
}

void NameBoard::clear() {
    for (auto at : used_) write(names_[at], {}, 0, 0);
    used_.clear();
}

}  // namespace omx
