// Asks the system's name service about accounts from LDAP, sssd and the like. omxsup is linked statically and cannot
// load their libraries, so it runs getent(1).
#pragma once
#include <string>

namespace omx {

// The entry for a name or id in "passwd" or "group", as a line of that file. It is empty if there is none, or if the
// service does not answer; getent does not tell these apart. Answers are remembered for a while.
std::string look_up_account(const std::string& database, const std::string& key);

}  // namespace omx
