#include "supervisor/links/node/revocation_watch.h"

#include "protocol/cluster/system_service.h"
#include "protocol/security/voucher.h"
#include "supervisor/base/slow_io/served_settings.h"

namespace omx {

void RevocationWatch::start() {
    if (link_.key()) next_.ring_in(std::chrono::seconds(2));
}

// A file that cannot be read ends no job.
void RevocationWatch::look() {
    const auto* key = link_.key();
    if (!key) return;
    auto revocations = current_revocations();
    if (revocations && is_revoked(*revocations, key->peer)) return on_revoked_();
    if (auto service = system_service_in_use(); service && service_has_revoked(*key, *service)) return on_revoked_();
    start();
}

// The answer is read at the next look, so that a stopped service cannot hold up the job.
bool RevocationWatch::service_has_revoked(const LinkKey& key, uid_t service) {
    auto answer = question_ && asked_about_ == key.peer ? await_voucher_answer(question_.get(), 0) : fail("");
    question_ = send_voucher_request(service, {.node = key.peer}).value_or(UniqueFd());
    asked_about_ = key.peer;
    return answer && answer->node_is_revoked;
}

}  // namespace omx
