// Lets a member's name stand wherever a command takes a node's address.
#pragma once
#include <string>

namespace omx {

// A place without a port gets the address of the node in this machine's cluster that has that name, was added by that
// ssh alias, or is on that host. Any other gets the default port.
std::string address_of_place(const std::string& place);
// Replaces such an alias by the name of the node. Any other word stays as it is.
std::string node_name_for(const std::string& word);

}  // namespace omx
