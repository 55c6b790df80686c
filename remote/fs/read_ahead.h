// Answers calls on a file that was just opened from what home sent with the open, and follows the guest's descriptors.
// Its state is in each process's record. It calls higher layers only through its hooks.
#pragma once
#include <functional>

#include "remote/process/guest.h"

namespace omx {

class GuestRegistry;
class HomeSession;
class MetadataCache;
class OneWayCalls;

class ReadAhead {
public:
    using Thread = GuestThread;
    using Process = GuestProcess;
    ReadAhead(Contents& contents, HomeSession& session, OneWayCalls& one_way, MetadataCache& metadata)
        : contents_(contents), session_(session), one_way_(one_way), metadata_(metadata) {}

    void join(GuestRegistry&);
    void note_ahead(Thread&, const GuestCall&, const Reply&);
    void drop_ahead(Process&);
    void hear_of_others(const Thread&, uint32_t nr);
    bool answered_ahead(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    bool tells_descriptor_call(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);

private:
    void drop_library(Ahead&);
    void tell_position(Ahead&);
    void tell_flags(Ahead&);
    void close_ahead(Process&, uint64_t notification);
    bool maps_ahead(Process&, uint64_t notification, const CallArgs&);
    bool install_library(Process&, uint64_t notification);

    Contents& contents_;
    HomeSession& session_;
    OneWayCalls& one_way_;
    MetadataCache& metadata_;
};

// Whether home is making a call for another thread that may open or close a descriptor.
bool others_change_numbers(Guests&, const GuestThread&);
void note_descriptors(Guests&, GuestThread&, uint32_t nr, const CallArgs&);
void follow_numbers(Guests&, GuestThread&, const GuestCall&, int64_t result);
void follow_descriptors(GuestThread&, const GuestCall&, int64_t result);
void release_closed(GuestProcess&, uint64_t notification);

}  // namespace omx
