// Precompiled for this folder: these headers take longer to parse than most of its files do.
#include <algorithm>
#include <chrono>
#include <functional>
#include <map>
#include <memory>

#include "loader/image/image.h"
