// The first words on a link, as home says and hears them. `omxsup run` and `omxsup doctor` greet a node the same way.
#pragma once
#include "protocol/transport/link.h"
#include <string>

namespace omx {

constexpr int kConnectMs = 5000, kHelloMs = 10000;
// The code of start_supervisor's error if the node could not be reached, or refused the job.
constexpr int kNodeDoesNotGreet = EHOSTDOWN;

// Connects without a greeting, and checks whose node it is (node_trust.h).
Result<UniqueFd> connect_to_node(const std::string& address, int timeout_ms = kConnectMs);
// Connects in the same way, and fails unless the node is a process of our user on this machine.
Status check_node_is_ours(const std::string& address);

Hello hello_of_home(std::string command);
// Exchanges hellos, and tells the node what the clocks show here. `node` is the address, for the error, which is one
// sentence for a person.
Result<Hello> greet(Link&, const std::string& node, const Hello& ours);

// What a node has said first; or why we can't speak with it, which may be its own refusal.
Result<Hello> hello_of_node(const Frame& first, const std::string& node);

// The last word. Without it a node waits for who may join a broken link anew.
void say_job_is_over(Link&, int patience_ms = 1000);
// For when we have nothing else to do any more: it may be behind pages, which a busy node takes its time to read.
constexpr int kFarewellMs = 20'000;

}  // namespace omx
