// `omxsup ps`: the processes of all jobs that the caller may see.
#pragma once

namespace omx {

struct PsOptions {
    bool json = false;
    bool wide = false;  // --long
};

// Returns 0, also if a job does not answer, or 125 after one line that says why.
int ps_main(const PsOptions& options);

}  // namespace omx
