// Which CPUs a process may run on, and whether a node's CPU can serve a home at all. docs/admin/cpus.md gives the
// reasons.
#pragma once
#include <optional>
#include <string>
#include <vector>

#include "loader/os/cpu.h"
#include "protocol/wire/codec.h"

namespace omx {

// The features of `set` that `node` lacks, and whose absence would not always end in SIGILL. Empty if there are none.
std::string essentials_missing(const CpuFeatures& set, const CpuFeatures& node);
// The features of the first that the second lacks, and by which common libraries choose their code.
std::string used_features_beyond(const CpuFeatures&, const CpuFeatures&);
// The features beyond home's that a guest would see on that node and might use. Empty if there are none, or the node
// hides them.
std::string features_exposed(const CpuFeatures& node, const CpuFeatures& home);
// Fails if the node's CPU would corrupt home's programs, whatever their user allows.
Status check_register_saving(const CpuFeatures& node, const CpuFeatures& home);

// A process inherits it, and loses it at exec.
class CpuNeeds {
public:
    CpuNeeds() = default;
    explicit CpuNeeds(std::vector<CpuFeatures> suspects) : suspects_(std::move(suspects)) {}

    void start_on(const CpuFeatures& node, const CpuFeatures& home) { set_ = common_features(node, home); }
    void note_unknown_instruction(const CpuFeatures& node, const CpuFeatures& home);
    [[nodiscard]] Status check(const CpuFeatures& node, const CpuFeatures& home) const;
    // A node must have at least one feature of each of these.
    [[nodiscard]] const std::vector<CpuFeatures>& suspects() const { return suspects_; }
    OMX_FIELDS(set_, suspects_)

private:
    std::optional<CpuFeatures> set_;  // None: all of home's.
    std::vector<CpuFeatures> suspects_;
};

}  // namespace omx
