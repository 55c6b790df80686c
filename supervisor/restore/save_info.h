// What `omxsup restore --info` prints.
#pragma once
#include "supervisor/savefile/save_reader.h"

namespace omx {

std::string save_info_text(const SaveReader&);
std::string save_info_json(const SaveReader&);

}  // namespace omx
