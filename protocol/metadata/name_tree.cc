#include "protocol/metadata/name_tree.h"
#include "protocol/metadata/container_paths.h"
#include <algorithm>
#include <climits>

namespace omx {

namespace {
constexpr size_t kMostLinks = 40;                 // MAXSYMLINKS

// A slash at the end asks for a directory like a dot does, but needs no right to search it. It is known by its address.
constexpr char kFinalSlash[] = ".";
// Home tells names only of a directory that may be searched, so its answer for any name proves that right.
constexpr std::string_view kAnyName = ".search";

// Takes the next part off the path; empty: it has none left.
std::string_view next_part(std::string_view& path) {
    path.remove_prefix(std::min(path.find_first_not_of('/'), path.size()));
    auto part = path.substr(0, path.find('/'));
    path.remove_prefix(part.size());
    return part;
}

bool is_at_end(std::string_view path) { return path.find_first_not_of('/') == std::string_view::npos; }
}  // namespace

// What is still to be walked: behind a link comes what stands behind it in the path.
struct NameTree::Walk {
    size_t links = 0;
    struct Step { std::string_view name; const Name* at; };
    std::vector<Step> way;
    std::vector<std::string_view> rest;

    std::string_view next() {
        while (!rest.empty() && is_at_end(rest.back())) rest.pop_back();
        return rest.empty() ? std::string_view() : next_part(rest.back());
    }
    bool over() const { return std::ranges::all_of(rest, is_at_end); }
    std::string path() const {
        std::string path;
        for (auto& step : way) path.append("/").append(step.name);
        return path;
    }
    Found ask_for(std::string_view name) const { return {.unknown = path().append("/").append(name)}; }
    Found arrived() const { return way.empty() ? Found{.kind = NameKind::directory} : at(*way.back().at, path()); }
    static Found at(const Name& n, std::string path) {
        return {.kind = n.kind, .facts = n.facts ? &*n.facts : nullptr, .extras = n.extras ? &*n.extras : nullptr,
                .permits = n.permits, .pin = n.pin, .path = std::move(path)};
    }
};

NameTree::Found NameTree::find(std::string_view path, std::string_view from, bool follows) const {
    Walk walk;
    auto found = find(walk, path, from, follows);
    found.through_link = walk.links > 0;
    return found;
}

NameTree::Found NameTree::find(Walk& walk, std::string_view path, std::string_view from, bool follows) const {
    auto wants_directory = [](std::string_view p) { return p.empty() || p.back() == '/'; };
    if (path.empty() || (path.front() != '/' && from.empty())) return {};
    if (wants_directory(path)) walk.rest.push_back(kFinalSlash);
    walk.rest.push_back(path);
    if (path.front() != '/') walk.rest.push_back(from);
    size_t root_steps = container_root_of(walk.rest.back()).empty() ? 0 : 1;
    for (;;) {
        auto name = walk.next();
        if (name.empty()) return walk.arrived();
        if (name.data() == kFinalSlash) continue;
        auto& here = walk.way.empty() ? root_ : *walk.way.back().at;
        if ((name == "." || name == "..") && here.below.empty() && !here.has_all) return walk.ask_for(kAnyName);
        if (name == ".") continue;
        if (name == "..") {
            if (walk.way.size() > root_steps) walk.way.pop_back();
            continue;
        }
        auto found = here.below.find(name);
        bool is_last = walk.over();
        if (name.size() > NAME_MAX) return {};
        if (found == here.below.end()) return here.has_all && !is_container_name(name) ? Found{.kind = NameKind::nothing} : walk.ask_for(name);
        auto& n = found->second;
        switch (n.kind) {
            case NameKind::unknown: return walk.ask_for(name);
            case NameKind::nothing: return {.kind = NameKind::nothing};
            case NameKind::file:
                if (is_last) return Walk::at(n, walk.path().append("/").append(name));
                return {.kind = NameKind::nothing, .through_file = true};
            case NameKind::directory: walk.way.push_back({found->first, &n}); break;
            case NameKind::link:
                if (is_last && !follows) return {.kind = NameKind::link, .target = n.target};
                if (walk.links++ == kMostLinks || wants_directory(n.target)) return {};
                if (n.target.front() == '/') walk.way.resize(root_steps);
                walk.rest.push_back(n.target);
        }
    }
}

const NameTree::Name* NameTree::directory(std::string_view path) const {
    auto here = &root_;
    for (auto part = next_part(path); !part.empty(); part = next_part(path)) {
        auto below = here->below.find(part);
        if (below == here->below.end() || below->second.kind != NameKind::directory) return nullptr;
        here = &below->second;
    }
    return here;
}

bool NameTree::knows(std::string_view in, std::string_view name) const {
    auto d = directory(in);
    return d && (d->has_all || d->below.contains(name));
}

size_t NameTree::Name::size() const {
    size_t n = 1;
    for (auto& [name, child] : below) n += child.size();
    return n;
}

void NameTree::tell(const ToldDirectory& told) {
    auto d = const_cast<Name*>(directory(told.path));
    if (!d) return;                               // told of before it was taken back
    d->has_all |= told.is_all;
    for (auto& n : told.names) {
        auto [at, is_new] = d->below.try_emplace(n.name);
        auto& name = at->second;
        size_ += is_new;
        if (name.kind == NameKind::directory && n.kind == name.kind) {
            name.facts = n.facts, name.extras = n.extras, name.permits = n.permits, name.pin = n.pin;
            continue;
        }
        size_ -= name.size() - 1;
        name = {.kind = n.kind, .target = n.target, .facts = n.facts, .extras = n.extras, .permits = n.permits, .pin = n.pin};
        if (n.kind == NameKind::unknown && !d->has_all) d->below.erase(at), size_--;
    }
}

}  // namespace omx
