// Precompiled for this folder: these headers take longer to parse than most of its files do.
#include <algorithm>
#include <chrono>
#include <functional>
#include <memory>
#include <optional>

#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/base/types.h"
