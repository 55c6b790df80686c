#include "remote/files/cache/name_board.h"
#include "protocol/base/file_systems.h"
#include <algorithm>
#include <atomic>
#include <bit>
#include <cstring>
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

// A guest on another CPU may be reading it: it looks at `changes` before and behind that.
void overwrite(omx_name& name, const omx_name& content) {
    constexpr size_t kRest = offsetof(omx_name, hash);
    std::atomic_ref changes(name.changes);
    auto now = changes.load(std::memory_order_relaxed);
    changes.store(now + 1, std::memory_order_relaxed);
    std::atomic_thread_fence(std::memory_order_release);
    std::memcpy(reinterpret_cast<char*>(&name) + kRest, reinterpret_cast<const char*>(&content) + kRest, sizeof name - kRest);
    changes.store(now + 2, std::memory_order_release);
}

void set_reader(omx_name& name, pid_t reader) {
    if (reader != OMX_NO_READER) std::atomic_ref(name.reader).store(reader, std::memory_order_relaxed);
}
}  // namespace

void NameBoard::place(std::string_view path, omx_name content) {
    if (!names_ || !is_plain(path)) return;
    content.hash = hash_of(path), content.length = static_cast<uint16_t>(path.size());
    std::ranges::copy(path, content.path);
    auto first = static_cast<uint16_t>(content.hash % OMX_NAMES), second = static_cast<uint16_t>((content.hash ^ 1) % OMX_NAMES);
    auto holds = [&](uint16_t at) { return std::string_view(names_[at].path, names_[at].length) == path; };
    auto at = holds(first) || (names_[first].length == 0 && !holds(second)) ? first : second;
    if (holds(at) && (names_[at].pin || !content.pin)) return set_reader(names_[at], content.reader);
    if (names_[at].length == 0) used_.push_back(at);
    overwrite(names_[at], content);
}

void NameBoard::put(std::string_view path, uint16_t error, const struct stat* facts, pid_t reader) {
    place(path, {.error = error, .reader = reader, .facts = facts ? std::bit_cast<omx_name::omx_facts>(*facts) : omx_name::omx_facts{}});
}

void NameBoard::put_file(std::string_view path, const struct stat& facts, PinId pin, uint64_t content_at) {
    const pid_t reader = is_system_path(path) ? OMX_ANY_READER : OMX_NO_READER;
    place(path, {.reader = reader, .facts = std::bit_cast<omx_name::omx_facts>(facts), .pin = pin, .content_at = content_at});
}

void NameBoard::exclude(pid_t reader) {
    for (const auto at : used_)
        if (names_[at].reader == reader) std::atomic_ref(names_[at].reader).store(OMX_NO_READER, std::memory_order_relaxed);
}

void NameBoard::erase_if(const std::function<bool(const omx_name&)>& is_void) {
    std::erase_if(used_, [&](uint16_t at) { return is_void(names_[at]) && (overwrite(names_[at], {}), true); });
}

void NameBoard::take_back(const ToldDirectory& told) {
    std::map<std::string_view, bool> below_too;          // not of what was a directory, and still is
    for (auto& n : told.names) below_too[n.name] |= !n.facts;
    std::string_view in = told.path == "/" ? std::string_view() : told.path;
    erase_if([&](const omx_name& shown) {
        std::string_view path(shown.path, shown.length);
        if (!path.starts_with(in) || path.size() <= in.size() || path[in.size()] != '/') return false;
        path.remove_prefix(in.size() + 1);
        auto name = below_too.find(path.substr(0, path.find('/')));
        return name != below_too.end() && (!path.contains('/') || name->second);
    });
}

void NameBoard::take_back_pins(std::span<const PinId> pins) {
    if (!pins.empty()) erase_if([&](const omx_name& shown) { return shown.pin && std::ranges::find(pins, shown.pin) != pins.end(); });
}

void NameBoard::take_back_pins() {
    erase_if([](const omx_name& shown) { return shown.pin != 0; });
}

void NameBoard::clear() {
    erase_if([](const omx_name&) { return true; });
}

}  // namespace omx
