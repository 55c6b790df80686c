// What of home's scheduling this node follows: a guest runs no better than home has it run, and no better than the node
// itself runs or allows its guests. A guest that sees real CPU numbers is confined to those that home has, too.
#include <algorithm>
#pragma once
#include "loader/os/scheduling.h"

namespace omx {

class SchedulingHere {
public:
    // Asks this kernel. Before the old root goes: /sys is in it.
    static Result<SchedulingHere> of_this_node(bool all_cpus);
    SchedulingHere(Scheduling own, std::vector<CpuSet> memory_nodes, bool all_cpus)
        : own_(std::move(own)), memory_nodes_(std::move(memory_nodes)), all_cpus_(all_cpus), usable_(own_.cpus) {}

    void keep_within(const CpuNumbers& homes);
    void keep_nicer_than(int nice) { own_.nice = std::max(own_.nice, nice); }
    size_t usable_cpus() const { return own_.cpus.size(); }
    // A guest may have to run on a CPU whose number it must not see.
    bool needs_folding() const { return !all_cpus_ && (usable_ != own_.cpus || !own_.cpus.contains_all(homes_)); }
    // Whether a thread with this affinity can run here and see real numbers.
    bool can_confine(const CpuSet& affinity) const;
    // Whether the folded numbers of the CPUs on which a thread runs are all in its affinity.
    bool folds_into_affinity(const Scheduling& at_home) const;
    // Here and at home: what is said of memory nodes means the same.
    bool one_memory_node() const { return one_memory_node_; }
    Scheduling wanted(const Scheduling& at_home, bool folds) const;
    void apply(HomeTid, const Scheduling& at_home, bool folds) const;

private:
    Scheduling own_;
    std::vector<CpuSet> memory_nodes_;
    bool all_cpus_;
    CpuSet usable_;                  // without folding
    CpuSet homes_;
    bool one_memory_node_ = false;
};

// The kernel lets nobody raise a process's priority, not even back to what it was, but within RLIMIT_NICE. So that a
// guest may have back what the node itself has; where the limit can't be raised it stays lowered. Before privileges go.
void allow_own_priority();

}  // namespace omx
