// Names of home's files that all guests of a worker can read (struct omx_news): who asks for them again and again looks for
// himself, on his island, instead of asking us. A compiler asks at every part of each header's path whether it is a link.
//
// What stands here is true until a frame says otherwise, and we take it away before we see to what came behind that frame. So
// nobody can have heard of the change who still finds it.
#pragma once
#include "loader/island/island.h"
#include "protocol/metadata/names.h"
#include <optional>
#include <string_view>
#include <vector>

namespace omx {

class NameBoard {
public:
    // Of this process; nullptr: there are no islands, and nothing is kept.
    explicit NameBoard(omx_news* news = nullptr) : names_(news ? news->names : nullptr) {}
    // `path` leads through no link. `error`: with which every question for it ends (ENOENT, ENOTDIR); 0: it is there, perhaps with facts.
    void put(std::string_view path, uint16_t error, const struct stat* facts = nullptr);
    void take_back(const ToldDirectory&);                       // whatever is told anew, and all that lies below it
    void clear();
    bool is_shown() const { return names_ != nullptr; }

private:
    void write(omx_name&, std::string_view path, uint32_t hash, uint16_t error, const struct stat* facts = nullptr);
    omx_name* names_;
    std::vector<uint16_t> used_;                                // places that may have a name
};

}  // namespace omx
