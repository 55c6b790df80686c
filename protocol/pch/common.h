// Precompiled for this folder: these headers take longer to parse than most of its files do.
#include <algorithm>
#include <chrono>
#include <functional>
#include <memory>
#include <optional>

#include "protocol/bytes.h"
#include "protocol/result.h"
#include "protocol/types.h"
