#pragma once

namespace omx {

// What `omxsup --version` prints.
const char* version_line();

}  // namespace omx
