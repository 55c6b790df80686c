// The queries that MPI libraries make when they start.
#define _GNU_SOURCE
#include <linux/ethtool.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <sys/ioctl.h>

#include "guest.h"

int main(void) {
    static const uint32_t commands[] = {ETHTOOL_GLINK, ETHTOOL_GSET, ETHTOOL_GDRVINFO, ETHTOOL_GLINKSETTINGS,
                                        ETHTOOL_GET_TS_INFO};
    int fd = socket(AF_INET, SOCK_DGRAM, 0);
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        uint32_t words[64] = {commands[i], 77};
        struct ifreq request = {.ifr_name = "lo", .ifr_data = (void*)words};
        TRY(ioctl(fd, SIOCETHTOOL, &request));
        SAY("%u: %u %u\n", words[0], words[1], words[2]);
    }
}
