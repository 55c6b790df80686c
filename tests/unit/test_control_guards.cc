#include <doctest/doctest.h>
#include <sys/socket.h>

#include <algorithm>
#include <cstdlib>

#include "policy/files/accounts.h"
#include "policy/files/policy_parser.h"
#include "supervisor/links/control/control_socket.h"

using namespace omx;

TEST_CASE("an account is found by its whole name, or by an id that is in range") {
    Accounts groups("root:x:0:\nrender:x:105:7\nhuge:x:4294967296:\nbroken\n");
    CHECK(groups.id_of("render") == 105);
    CHECK(groups.id_of("4294967294") == 4294967294);
    for (const char* name : {"4294968299", "4294967296", "4294967295", "-1", "1 ", "", "huge", "broken", "render:x"})
        CHECK_FALSE(groups.id_of(name));
    CHECK(groups.name_of(105) == "render");
    CHECK(groups.name_of(106) == "106");
}

TEST_CASE("a policy that is parsed in a child gives its groups, or its error") {
    CHECK(parse_policy_in_child("\xef\xbb\xbfmovers = [\r\n'a',\r\n\"b\"]\r\n")->top.words("movers") ==
          std::vector<std::string>{"a", "b"});
    CHECK(parse_policy_in_child("\nmovers = [\"render\",}").error().what.starts_with("line 2, "));
    CHECK(parse_policy_in_child("[").error().what.starts_with("line 1, "));
}

TEST_CASE("a policy parser that crashes or hangs only gives an error") {
    auto crashes = [](std::string_view) -> Result<PolicyFile> { std::abort(); };
    CHECK(parse_policy_in_child("", crashes).error().what.contains("not valid TOML"));
    auto hangs = [](std::string_view) -> Result<PolicyFile> {
        for (;;) pause();
    };
    CHECK(parse_policy_in_child("", hangs).error().code == ETIMEDOUT);
}

TEST_CASE("a control socket whose name is taken is found under another") {
    auto squatter = bind_control_socket(), door = bind_control_socket();
    REQUIRE((squatter && door));
    CHECK_FALSE(connect_to_supervisor(getpid()));
    REQUIRE(listen(door->get(), 1) == 0);
    CHECK(connect_to_supervisor(getpid())->user == geteuid());
    squatter->reset();
    CHECK(std::ranges::count(find_supervisors(), getpid()) == 1);
}

TEST_CASE("another user speaks only for its own processes") {
    HomePid self(getpid());
    CHECK(may_speak_for(0, self));
    CHECK(may_speak_for(geteuid(), self));
    CHECK_FALSE(may_speak_for(geteuid() + 1, self));
}
