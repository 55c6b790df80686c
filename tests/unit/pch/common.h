// Precompiled for the unit tests: these headers take longer to parse than most tests do.
#include <doctest/doctest.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <random>
#include <thread>

#include "loader/image/image.h"
#include "protocol/transport/link.h"
