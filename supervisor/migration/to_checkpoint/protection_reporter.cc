#include "supervisor/migration/to_checkpoint/protection_reporter.h"

#include "protocol/base/clocks.h"
#include "protocol/base/present.h"
#include "supervisor/base/options/job_setup.h"

namespace omx {

void ProtectionReporter::wake() {
    if (!timer_.is_set()) timer_.ring_in(std::chrono::milliseconds(500));
}

void ProtectionReporter::report() {
    constexpr double kReconnectSeconds = 10;
    if (protections_.all().empty()) return channel_.close(), void(next_connection_ = 0);
    timer_.ring_in(std::chrono::seconds(1));
    double now = monotonic_seconds();
    if (!channel_.is_connected() && now >= next_connection_) {
        next_connection_ = now + kReconnectSeconds;
        channel_.connect(setup_.daemon);
    }
    ProtectionReport report;
    for (const auto& [pid, guest] : protections_.all()) {
        report.stored_bytes += guest->pages ? present(guest->pages).file_bytes() : 0;
        if (guest->is_protected()) {
            report.protected_count++;
            report.oldest_s =
                std::max(report.oldest_s, static_cast<float>(now - present(guest->epoch).restorable()->taken_at));
        } else if (!guest->exposed_by.empty()) {  // Otherwise it is being recovered.
            report.exposing_calls.push_back(guest->exposing_call);
        }
    }
    channel_.send({std::move(report)});
}

}  // namespace omx
