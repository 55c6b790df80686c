// Finds the store of a family, in this supervisor or in another of the job. Each supervisor lists the descriptors of
// its newest stores in its row of the job's table. This holds no store alive.
#pragma once
#include "supervisor/checkpoints/families/family_store.h"

namespace omx {

class SupervisorGroup;

class FamilyStores {
public:
    explicit FamilyStores(const SupervisorGroup& group) : group_(group) {}

    // Null if there is none with room for such a member.
    std::shared_ptr<FamilyStore> find(uint64_t lineage, uint64_t shared_bytes);
    void add(const std::shared_ptr<FamilyStore>&);
    // In every turn of the loop, because a job gets its table only with its second supervisor.
    void publish();
    [[nodiscard]] uint64_t added_bytes() const;

private:
    const SupervisorGroup& group_;
    std::vector<std::weak_ptr<FamilyStore>> stores_;  // The newest is first.
    bool has_news_ = false;
};

}  // namespace omx
