// What `omxsup restore --info` prints.
#pragma once
#include "supervisor/saving/file/save_reader.h"

namespace omx {

std::string save_info_text(const SaveReader&);
std::string save_info_json(const SaveReader&);

}  // namespace omx
