// `omxsup save`, and the saver that a supervisor starts for `run --save-to`.
#pragma once
#include <string>

namespace omx {

struct SaveOptions {
    std::string job, file;
    bool ends_job = false, includes_secrets = false;
};
// Returns 0, or 125 after one line that says why.
int save_main(const SaveOptions&);
int saver_main();

}  // namespace omx
