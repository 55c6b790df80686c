// Which processes a save has to take, and what /proc says about their place in the tree.
#pragma once
#include <set>

#include "loader/os/proc_fields.h"
#include "supervisor/saving/file/saved_job.h"

namespace omx {

// The name of a restored job's pid 1.
constexpr std::string_view kRestoredInitName = "omxsup-init";

// A refusal that ends with these words is about a passing state.
constexpr std::string_view kTryAgain = "; try again";
inline std::unexpected<Error> fail_for_now(std::string_view what) { return fail(fmt::format("{}{}", what, kTryAgain)); }

struct TreeMember {
    HomePid pid, tracer;
    bool is_zombie = false;
};

// The seeds, the tracees of those supervisors, and all their descendants. The first seed comes first, and each parent
// before its children.
std::vector<TreeMember> find_tree(const std::vector<HomePid>& seeds, const std::set<pid_t>& supervisors);

// Fills in the ids as the process sees them, its limits and its directory. It refuses a process that has other rights,
// namespaces or a table of its own that a restore would not give it. `first` is the job's first process.
Status describe_process(SavedProcess&, HomePid first);

// 0 if the process is in no restored job.
HomePid restored_init_of(HomePid);

// "process 12 (make): TEXT"
std::unexpected<Error> refusal_about(pid_t home_pid, std::string_view text);
// Of a field of /proc that has an id for each pid namespace, the one that the process sees.
pid_t innermost_id_in(std::string_view text, std::string_view field);

}  // namespace omx
