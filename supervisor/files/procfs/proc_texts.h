// Texts of /proc that were made for a reader who has not come to their end: he goes on in the same text. As the kernel
// does it: what is read at the beginning of such a file is made afresh.
#pragma once
#include <list>
#include <string>
#include <string_view>
#include <sys/types.h>
#include <vector>

#include "protocol/base/types.h"
#include "protocol/wire/codec.h"

namespace omx {

// A reader that has got all of a text may yet seek back, as a shell does, but does so at once.
constexpr uint16_t kCallsBehindText = 256;

struct ProcText {
    HomePid reader;
    int number;
    ino_t inode;
    std::string text;
    bool is_finished = false;       // the last read has met its end
    uint64_t passed = 0;            // A read before this offset repeats an earlier one.
    OMX_FIELDS(reader, number, inode, text, is_finished)
};

class ProcTexts {
public:
    static constexpr size_t kMost = 1024, kMostBytes = 32 << 20;

    // Of the file that `inode` of /proc names, read by this process over that descriptor. The one for another of its
    // descriptors will do, too (it may be a duplicate). Null: there is none.
    const std::string* find(HomePid reader, int number, ino_t inode);
    const std::string& keep(HomePid reader, int number, ino_t inode, std::string text);
    const std::string& keep(ProcText);
    // The text in which a read at this offset goes on. A read that starts over or repeats one gets none, as in the kernel.
    const std::string* find_for_read(HomePid reader, int number, ino_t inode, uint64_t offset);
    // For the text that has just been found or kept.
    void note_read(uint64_t offset);
    // A recovered process repeats reads without knowing it.
    void forget_reads(HomePid reader);
    void forget(HomePid reader) { take(reader); }
    // All of his, which are kept no longer.
    std::vector<ProcText> take(HomePid reader);
    const std::list<ProcText>& all() const { return kept_; }
    size_t size() const { return kept_.size(); }

private:
    std::list<ProcText> kept_;      // used last: in front
    size_t bytes_ = 0;
};

bool is_same_open_file(HomePid, int number, HomeTid other, int its_number);

// The offset in `now` for a reader that has read `text` up to `offset`, when both describe the same memory around a move. It
// changes over at the next mapping that both have. Texts that do not list mappings by address go on where they were.
uint64_t continuation(std::string_view text, uint64_t offset, std::string_view now);

}  // namespace omx
