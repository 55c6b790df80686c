#include "remote/files/cache/lookup_notes.h"

namespace omx {

void LookupNotes::report(HomePid pid, const cache::NoteLookup& note) {
    constexpr size_t kMostNames = 1 << 14;
    auto& names = was_missing_[pid];
    if (names.size() == kMostNames) names.clear();
    std::string key(as_text(note.path));
    key += note.follows ? 'f' : 'n';
    const auto [known, is_new] = names.try_emplace(std::move(key), note.is_missing);
    if (!is_new && known->second == note.is_missing) return;
    known->second = note.is_missing;
    tell_(note);
}

}  // namespace omx
