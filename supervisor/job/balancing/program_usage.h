// What the balancer needs to know of a program that runs at home in order to foresee how it would fare on a node.
#pragma once
#include "protocol/cluster/daemon_messages.h"

namespace omx {

struct DeputyProcess;

// The path of the program and, for an interpreter, what it interprets.
std::string program_key(HomePid, const std::string& path);

// A hash of its arguments, in which all that look like numbers or names of files are equal.
uint64_t shape_of_arguments(HomePid);
StagePipes pipes_of(HomePid);
StagePipes stage_pipes_of(HomePid, HomePid parent);
// A shell, or an installed program that is no interpreter.
bool is_system_tool(const std::string& path);

struct IoCounters {
    double reads = 0, writes = 0, bytes = 0;
    static IoCounters of(HomePid);
};

// How many round trips these calls would cost. The kinds of the process's descriptors tell whether a node serves them.
double round_trips_for(HomePid, double reads, double writes);

// The kernel counts only reads and writes. Much system time that page faults do not explain shows other calls.
double calls_in(double system_s, double cpu_s, double faults);

float cpu_seconds_at_home(HomePid);
// At home and on nodes, without its children.
float cpu_seconds_of(const DeputyProcess&);
float anonymous_bytes(HomePid);
// An estimate, for a process at home.
float migration_cost_s(HomePid);

// With the children that it has waited for, which together with it have used `cpu_s`.
ProgramRun run_at_home(HomePid, float cpu_s);

}  // namespace omx
