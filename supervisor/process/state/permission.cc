#include "supervisor/process/state/permission.h"
#include "protocol/cluster/wrong_supervisor.h"

#include <utility>

namespace omx {
namespace permission_table {

using enum Permission;
using Rule = std::array<Permission, std::to_underlying(Operation::detach) + 1>;

// clang-format off
//                           leave        recall   relay        checkpoint recover      hand_over  detach
constexpr std::array<Rule, kActivityNames.size()> kByActivity{{
    /* home */              {yes,         yes,     yes,         yes,       yes,         yes,       yes},
    /* starting */          {starting,    later,   later,       later,     starting,    starting,  yes},
    /* leaving */           {leaving,     later,   leaving,     later,     leaving,     moving,    later},
    /* away */              {yes,         yes,     yes,         yes,       yes,         yes,       yes},
    /* returning */         {returning,   later,   moving,      later,     yes,         moving,    later},
    /* relaying */          {moving,      later,   moving,      later,     yes,         moving,    later},
    /* checkpointing */     {on_node,     later,   later,       later,     yes,         on_node,   later},
    /* recovering */        {returning,   later,   moving,      later,     returning,   moving,    later},
    /* handing_over */      {handed_over, later,   handed_over, later,     handed_over, later,     yes}}};
constexpr std::array<Rule, kExitStageNames.size()> kByExit{{
    /* none */              {yes,         yes,     yes,         yes,       yes,         yes,       yes},
    /* signalled */         {yes,         yes,     yes,         later,     yes,         yes,       yes},
    /* dumping_core */      {ending,      ending,  ending,      ending,    ending,      ending,    yes},
    /* ending_guest */      {ending,      ending,  ending,      ending,    ending,      ending,    yes},
    /* exiting */           {ending,      ending,  ending,      ending,    ending,      ending,    yes}}};
constexpr Rule kAtHome      {yes,         at_home, at_home,     at_home,   at_home,     yes,       yes};
constexpr Rule kRemote      {on_node,     yes,     yes,         yes,       yes,         on_node,   later};
constexpr Rule kInExec      {yes,         yes,     yes,         later,     yes,         yes,       yes};
constexpr Rule kBorrows     {returning,   yes,     yes,         yes,       yes,         starting,  later};
constexpr Rule kForking     {yes,         yes,     yes,         later,     yes,         yes,       yes};
constexpr Rule kPrecopying  {yes,         yes,     moving,      later,     yes,         yes,       yes};
constexpr Rule kStranded    {ending,      yes,     yes,         yes,       yes,         ending,    yes};
constexpr Rule kWantedHome  {yes,         yes,     moving,      later,     yes,         yes,       yes};
constexpr Rule kWantedOnward{yes,         yes,     yes,         later,     yes,         yes,       yes};
constexpr Rule kToDetach    {detaching,   yes,     detaching,   yes,       yes,         detaching, yes};
// clang-format on

}  // namespace permission_table

Permission permission_for(Operation operation, const Situation& now) {
    using namespace permission_table;
    auto answer = Permission::yes;
    auto consult = [&](const Rule& row, bool applies = true) {
        auto cell = row.at(std::to_underlying(operation));
        if (applies && !is_refusal(answer) && cell != Permission::yes) answer = cell;
    };
    consult(kByActivity.at(std::to_underlying(now.activity)));
    consult(kByExit.at(std::to_underlying(now.exit)));
    consult(now.is_remote ? kRemote : kAtHome);
    consult(kInExec, now.is_in_exec);
    consult(kBorrows, now.ties.borrows_memory);
    consult(kForking, now.ties.is_forking);
    consult(kPrecopying, now.ties.is_precopying);
    consult(kStranded, now.ties.is_stranded);
    consult(kWantedHome, now.goal == Goal::home);
    consult(kWantedOnward, now.goal == Goal::other_node);
    consult(kToDetach, now.is_to_detach);
    return answer;
}

std::string_view explain(Permission answer) {
    constexpr auto kTexts = std::to_array<std::string_view>(
        {"", "it is busy; try again", "it is at home", "it is on a node", "it is about to execute another program",
         "it is leaving already", "it is on its way home", "it is moving already", kChangesSupervisor,
         "it is about to end", "it is being let go"});
    static_assert(kTexts.size() == std::to_underlying(Permission::detaching) + 1);
    return kTexts.at(std::to_underlying(answer));
}

}  // namespace omx
