// Lets a member's name stand wherever a command takes a node's address.
#pragma once
#include <string>
#include <vector>

#include "protocol/base/result.h"

namespace omx {

// A place without a port gets the address of the node in this machine's cluster that has that name, was added by that
// ssh alias, or is on that host. Any other gets the default port.
std::string address_of_place(const std::string& place);
// The same, but it refuses a word that names no host, if that is a silent member's name or close to a known one.
Result<std::string> checked_address_of(const std::string& place, std::vector<std::string> other_words = {});
// Prints such a refusal on stderr. A pattern is left alone.
void warn_if_misspelt(const std::string& place);
void warn_if_stopped(const std::string& name);
// Whether that is this machine's name in a cluster of several. The name of a lone node can only mean that node.
bool names_this_machine(const std::string& place);
// Replaces an ssh alias by the name of the node. Any other word stays as it is.
std::string node_name_for(const std::string& word);

}  // namespace omx
