// Deals with one-way calls that fail at home, although the guest has gone on as if they had succeeded. That takes a
// limit that another process has lowered, or a kernel that lacks files or memory (docs/internals/forwarding.md). It
// owns what is missing of each process's descriptors, and the limits that it has raised.
#pragma once
#include <unordered_map>

#include "protocol/wire/codec.h"
#include "supervisor/base/os/raised_limit.h"
#include "supervisor/process/records/deputies.h"
#include "supervisor/process/state/missing_descriptors.h"

namespace omx {

class OneWayFailures : DeputyNames {
public:
    explicit OneWayFailures(JobReport& report) : report_(report) {}

    void join(MigrationRegistry&);
    // Looks at the results of the thread's posted calls, and queues what is still to do. An error is the node's fault.
    Status check(Thread&);
    // True if home must see each new descriptor's number before the next call is made.
    [[nodiscard]] bool may_lack_numbers(const Process&) const;
    // For a thread whose forwarded call has come.
    void queue_placeholders(Thread&);
    // The result of a forwarded call that the deputy must not make.
    std::optional<int64_t> result_of(const Process&, const CallHead&);
    void after_call(const Process&, const HomeCall&, int64_t result);
    // True once after the limit of descriptors has fallen. The node must then forget which numbers are free.
    bool has_lost_numbers(const Process&);

private:
    struct Record {
        rlim_t limit = RLIM_INFINITY;  // The one that the node may still rely on.
        MissingDescriptors missing;
        bool has_failed = false;
        std::string complaint;  // It is printed when the guest may notice the failure.
    };
    struct Raised {
        std::unique_ptr<RaisedLimit> descriptors, signals;
    };
    std::vector<ToldCall> on_refused_descriptor(const Process&, std::span<const ToldCall> calls, int error);
    std::vector<ToldCall> on_refused_signal(const Process&, ToldCall);
    void complain(const Process&);

    JobReport& report_;
    std::unordered_map<HomePid, Record> records_;
    std::unordered_map<HomePid, Raised> raised_;
};

// The result of an operation that the deputy has not made.
constexpr int64_t kNotMade = INT64_MIN;

// Whether its result decides how the calls behind it go on.
inline bool may_be_refused(const ToldCall& call) {
    return call.opens || call.then || call.op.nr == SYS_rt_tgsigqueueinfo;
}

}  // namespace omx
