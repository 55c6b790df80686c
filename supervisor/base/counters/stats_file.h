// Writes one supervisor's report to the file of --stats, which the job's other supervisors share.
//
// A caller reads the file as soon as the command has exited, but other processes of the job may go on. So a regular
// file gets an interim report then, and the final one replaces it atomically.
#pragma once
#include <string>

#include "protocol/base/result.h"

namespace omx {

class StatsFile {
public:
    // Neither descriptor is owned. A file that is also the caller's standard error is only ever appended to.
    StatsFile(int file, int standard_error);

    // Does nothing where the report could not be replaced later, as in a pipe or a log.
    Status write_interim(const std::string& report);
    // Does nothing the second time.
    Status write_final(const std::string& report);

private:
    int file_;
    bool replaceable_;
    bool finished_ = false;
    std::string interim_;
};

}  // namespace omx
