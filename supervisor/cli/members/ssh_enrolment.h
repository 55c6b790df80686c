// Both ends of `omxsup cluster add`. The new machine makes its key itself, and deletes it again unless it is told to
// stay.
#pragma once
#include "protocol/security/key_store.h"
#include "supervisor/cli/members/ssh_dialogue.h"

namespace omx {

// The mode of the far end (remote/daemon/main/ssh_node.h).
constexpr std::string_view kSshAdmit = "admit";
// The code of an error if the machine was asked to run a node, and that has not worked.
constexpr int kNodeFailed = ECANCELED;

struct AddedMachine {
    Admission admission;
    std::string address;  // Of its node, or empty if that is not known.
    std::string runs;     // How its node runs.
    bool is_new = false;  // It has got its key just now.
};

struct AddOptions {
    enum class Restart : uint8_t { never, if_different, always };
    std::optional<MemberRole> role;   // None: a member keeps its own.
    std::optional<PublicKey> member;  // If it is given, any other machine is left alone.
    ServiceKind service = ServiceKind::personal;
    Restart restart = Restart::never;  // Whether this program replaces a node that runs there already.
    uint16_t port = 0;                 // Of this machine's node.
    bool may_prompt = true;
    OnProgress on_progress = [](const std::string&) {};
    // If this fails, a new member is taken back.
    std::function<Status(const AddedMachine&)> check = [](const AddedMachine&) { return Status(); };
};

Result<AddedMachine> add_over_ssh(const KeyStore&, const std::string& place, const AddOptions&);
int ssh_admit_main(std::string_view service);

}  // namespace omx
