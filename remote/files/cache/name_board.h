// Names of home's files that all guests of a worker can read (struct omx_news): who asks for them again and again looks for
// himself, on his island, instead of asking us. A compiler asks at every part of each header's path whether it is a link.
//
// What stands here is true until a frame says otherwise, and we take it away before we see to what came behind that frame. So
// nobody can have heard of the change who still finds it.
#pragma once
#include "loader/island/island.h"
#include "protocol/metadata/names.h"
#include <functional>
#include <string_view>
#include <vector>

namespace omx {

class NameBoard {
public:
    // Of this process; nullptr: there are no islands, and nothing is kept.
    explicit NameBoard(omx_news* news = nullptr) : names_(news ? news->names : nullptr) {}
    // `path` leads through no link. `error`: with which every question for it ends (ENOENT, ENOTDIR); 0: it is there, perhaps with facts.
    void put(std::string_view path, uint16_t error, const struct stat* facts = nullptr, pid_t reader = OMX_ANY_READER);
    // The process has to ask the worker again for the names that were put here for it alone.
    void exclude(pid_t reader);
    // The same for a pinned file that islands may open, whose content lies there in the worker's file.
    void put_file(std::string_view path, const struct stat& facts, PinId, uint64_t content_at);
    // Islands may no longer open those files. Without an argument, none at all.
    void take_back_pins(std::span<const PinId>);
    void take_back_pins();
    void take_back(const ToldDirectory&);                       // whatever is told anew, and all that lies below it
    void clear();

private:
    void place(std::string_view path, omx_name content);
    void erase_if(const std::function<bool(const omx_name&)>&);
    omx_name* names_;
    std::vector<uint16_t> used_;                                // places that may have a name
};

}  // namespace omx
