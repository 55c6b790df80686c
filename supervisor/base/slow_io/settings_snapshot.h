// What a supervisor has read of served settings. A supervisor that it starts begins with a copy, as the server may
// hang.
#pragma once
#include "supervisor/base/slow_io/served_settings.h"

namespace omx {

struct SettingsSnapshot {
    PolicyTexts texts;
    ClusterKeys keys;

    // The bytes hold the member's secret key, and are only for another process of this program.
    [[nodiscard]] Bytes encode() const;
    static std::optional<SettingsSnapshot> decode(View);
};

}  // namespace omx
