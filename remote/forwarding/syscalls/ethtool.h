// MPI libraries ask each network interface for its speed and driver when they start.
#pragma once
#include <linux/ethtool.h>
#include <linux/sockios.h>
#include <sys/syscall.h>

#include "remote/process/records/guest.h"

namespace omx {

inline bool is_ethtool_call(uint32_t nr, const CallArgs& args) {
    return nr == SYS_ioctl && static_cast<uint32_t>(args[1]) == SIOCETHTOOL;
}

// The size of the buffer that this `struct ifreq` points to. It is 0 unless the command is a known query.
inline uint64_t ethtool_query_bytes(ProcessMemory& memory, uint64_t request) {
    constexpr uint64_t kNameBytes = 16, kLinkModeMasks = 3, kMaxAddressBytes = 32;
    uint64_t buffer = 0;
    ethtool_value head{};
    if (!read_object(memory, request + kNameBytes, buffer) || !read_object(memory, buffer, head)) return 0;
    switch (head.cmd) {
        case ETHTOOL_GSET:
            return sizeof(ethtool_cmd);
        case ETHTOOL_GDRVINFO:
            return sizeof(ethtool_drvinfo);
        case ETHTOOL_GRINGPARAM:
            return sizeof(ethtool_ringparam);
        case ETHTOOL_GCHANNELS:
            return sizeof(ethtool_channels);
        case ETHTOOL_GET_TS_INFO:
            return sizeof(ethtool_ts_info);
        case ETHTOOL_GPERMADDR:
            return sizeof head + std::min<uint64_t>(head.data, kMaxAddressBytes);
        case ETHTOOL_GLINK:
        case ETHTOOL_GRXCSUM:
        case ETHTOOL_GTXCSUM:
        case ETHTOOL_GSG:
        case ETHTOOL_GTSO:
        case ETHTOOL_GGSO:
        case ETHTOOL_GGRO:
        case ETHTOOL_GFLAGS:
            return sizeof head;
        case ETHTOOL_GLINKSETTINGS: {
            int8_t words = 0;
            read_object(memory, buffer + offsetof(ethtool_link_settings, link_mode_masks_nwords), words);
            return sizeof(ethtool_link_settings) +
                   kLinkModeMasks * sizeof(uint32_t) * static_cast<uint64_t>(std::max<int8_t>(words, 0));
        }
        default:
            return 0;
    }
}

}  // namespace omx
