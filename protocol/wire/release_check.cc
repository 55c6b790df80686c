#include "protocol/wire/release_check.h"

namespace omx {

Result<uint32_t> version_with(const Hello& theirs, std::string_view peer, std::string_view self) {
    // Releases 0.2.0 to 0.4.0 all speak version 31.
    constexpr uint32_t kOf04 = 31;
    if (theirs.version < kOf04 || (theirs.version == kOf04 && !theirs.features.has(Feature::pacing)))
        return fail(
            fmt::format("{} runs a release before 0.4: upgrade it to 0.4.0 first, with `omxsup cluster upgrade` "
                        "of that release, or stop it and install the same omxsup on both",
                        peer));
    if (auto version = agreed_version(theirs.version)) return *version;
    return fail(fmt::format("{} speaks protocol {}, {} {}: install the same omxsup on both", peer, theirs.version, self,
                            kProtocolVersion));
}

}  // namespace omx
