#include <doctest/doctest.h>

#include "protocol/migration/migration_handlers.h"
#include "supervisor/base/slow_io/parcel.h"

using namespace omx;

namespace {

// A process is a log of what was done to it.
using Registry = MigrationHandlers<std::string>;

struct Component {
    std::string name;
    bool refuses = false;

    void join(Registry& registry) {
        const auto quiesce = [this](std::string& log, const MigrationState&) -> Status {
            log += name;
            return refuses ? fail(name + " refuses") : Status();
        };
        const auto save = [this](std::string&, Parcel& parcel) { parcel.put(name); };
        const auto load = [this](std::string& log, Parcel& parcel) {
            log += parcel.take<std::string>() + ">" + name + " ";
        };
        registry.add({.quiesce = quiesce, .save = save, .load = load});
    }
};

}  // namespace

TEST_CASE("handlers run in the order of registration, and a refusal ends the quiescing") {
    Registry registry;
    Component first{"a"}, second{"b", true}, third{"c"};
    for (auto* each : {&first, &second, &third}) each->join(registry);
    std::string log;
    const auto quiet = registry.quiesce(log, MigrationState(MigrationKind::outgoing, HomePid(1)));
    REQUIRE_FALSE(quiet);
    CHECK(quiet.error().what == "b refuses");
    registry.forget(log, ProgramEnd::exit);
    CHECK(log == "ab");
}

TEST_CASE("at a handover each component loads what its counterpart has saved") {
    Registry former, next;
    Component first{"a"}, second{"b"}, next_first{"A"}, next_second{"B"};
    first.join(former), second.join(former), next_first.join(next), next_second.join(next);
    std::string log;
    Parcel parcel;
    former.save(log, parcel);
    next.load(log, parcel);
    CHECK(log == "a>A b>B ");
}
