// How a system service vouches for a user of its machine, who has no key (docs/internals/security.md).
#pragma once
#include "protocol/base/unique_fd.h"
#include "protocol/security/admission.h"

namespace omx {

// It is signed together with a value that the two ends of one TLS connection share, and is worthless on any other.
struct Voucher {
    Admission machine;
    uint32_t uid = 0;
    Signature signature{};

    static Voucher make(const MemberIdentity&, uid_t, const Secret& binding);
    // Says nothing about whether `machine` is a member.
    [[nodiscard]] bool is_for(const Secret& binding) const;
};

// What a user asks the service about one connection. A field that the user does not care about is left empty.
struct VoucherRequest {
    static constexpr size_t kMaxAddressBytes = 300;
    Secret binding{};
    PublicKey node{};
    std::string address, numbers;  // The node's address as it was given, and as it was reached.
};

struct VoucherAnswer {
    std::string error;  // If it is not empty, the other fields are.
    PublicKey cluster{};
    bool node_is_revoked = false;
    bool address_is_known = false;
    Voucher voucher;
};

// Both ends ask the kernel for the other's user. A connection carries one request and its answer.
Result<UniqueFd> listen_for_voucher_requests();
// Never waits.
Result<UniqueFd> send_voucher_request(uid_t service, VoucherRequest);
Result<VoucherAnswer> await_voucher_answer(int socket, int timeout_ms);
Result<VoucherAnswer> ask_for_voucher(uid_t service, VoucherRequest);

}  // namespace omx
