// What a node knows of home's names of files. A compiler asks for each header in a dozen directories, and at every part of its path
// whether it is a link; an interpreter looks for each module along its path. Home tells with its answer what lies there, and takes
// it back ahead of anything that the node could hear later (supervisor/files/cache/known_names.h): so the node answers the next one itself
// (remote/files/cache/metadata_cache.cc).
#pragma once
#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/wire/codec.h"
#include "protocol/metadata/statx_extras.h"
#include "protocol/syscalls/table.h"
#include "protocol/base/types.h"
#include <optional>
#include <string>
#include <sys/stat.h>
#include <vector>

namespace omx {

enum class NameKind : uint8_t {
    unknown,          // home has to be asked: for what it is, or where a link leads
    nothing,
    file,             // anything but the next two
    link,
    directory,
};

// Names a file that home keeps open for the node.
using PinId = uint64_t;

struct FileTraits {
    bool is_lasting = false;      // its key will never stand for another content, so later jobs may find that by it
    bool may_execute = false;     // its mount allows PROT_EXEC
    bool is_stamped_by_reads = false;         // the next read changes its access time
};

struct ToldName {
    std::string name;             // one part of a path
    NameKind kind = NameKind::unknown;
    std::string target{};         // of a link: never empty
    std::optional<struct stat> facts{};       // of a directory or a regular file, if somebody has asked for them
    // The rest goes only with facts.
    uint8_t permits = 0;          // those of R_OK and X_OK that access(2) is known to grant
    PinId pin = 0;                // the node may open it
    FileTraits traits{};
    Bytes entries{};              // of a pinned directory, as getdents64 gives them
    std::optional<StatxExtras> extras{};

    void visit_fields(auto&& visit) {
        enum Detail : uint8_t { none, with_facts, with_extras } detail = !facts ? none : extras ? with_extras : with_facts;
        visit(kind);
        visit.packed(name);
        if (kind == NameKind::link) visit.packed(target);
        if (kind == NameKind::directory || kind == NameKind::file) visit(detail);
        if (detail != none) visit(facts ? *facts : facts.emplace(), permits, pin, traits, entries);
        if (detail == with_extras) visit(extras ? *extras : extras.emplace());
    }
    bool is_sound() const;
};

struct ToldDirectory {
    std::string path;             // from the root, without links and dots; it has been told of as a directory
    bool is_all = false;          // there are no names in it but these and those told of before
    std::vector<ToldName> names;

    void visit_fields(auto&& visit) {
        visit.packed(path);
        visit(is_all, names);
    }
    bool is_sound() const;
};

// Home -> node, ahead of the first frame that could show that they have changed.
struct NamesFrame {
    bool afresh = false;          // whatever was told before is void
    uint64_t moves = 0;           // changes when a directory may lie elsewhere: the paths of open ones are void then
    std::vector<PinId> retiring;  // these are void
    uint64_t retired = 0;         // so many have been, in all
    std::vector<ToldDirectory> told;

    void visit_fields(auto&& visit) {
        visit(afresh, moves, retiring, retired);
        for (size_t i = 0; visit.has_more(i < told.size()); i++) visit(i < told.size() ? told[i] : told.emplace_back());
    }
};

// A call that may end by what a name is, and what it asks.
struct NameQuestion {
    uint64_t path = 0;            // where the caller has it
    bool follows = true;          // if the last part is a link
    enum class Wants : uint8_t { no_more, existence, facts, target, permission } wants = Wants::no_more;       // than that there is nothing
    uint64_t to = 0, room = 0;    // where the caller wants that, and for how many bytes it has room there
    int directory = -1;           // the descriptor at which a relative path begins; negative: the working directory
    uint8_t mode = 0;             // of access(2)
    bool opens = false;
    std::optional<uint32_t> statx_mask{};     // It wants the facts as statx gives them.
    // nullopt: another call, one that does more than ask, or that is refused for another reason first.
    static std::optional<NameQuestion> of(uint32_t nr, const CallArgs&);
};
// After it a process may see other names than before, or be elsewhere.
bool changes_view_of_names(uint32_t nr);
// Not with O_DIRECT, under which a read may be refused for where its buffer lies.
bool opens_only_to_read(uint64_t open_flags);

}  // namespace omx
