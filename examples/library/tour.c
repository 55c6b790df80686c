// Visits each usable node of the cluster, and then lets the balancer choose.
//
//     cc tour.c -o tour $(pkg-config --cflags --libs omxsup)
//     omxsup run ./tour
#include <omxsup.h>
#include <stdio.h>

enum { kMostNodes = 64 };

static int complain(void) {
    fprintf(stderr, "tour: %s\n", omxsup_error());
    return 1;
}

int main(void) {
    struct omxsup_node nodes[kMostNodes];
    int count = omxsup_nodes(nodes, kMostNodes);
    if (count < 0) return complain();
    for (int i = 0; i < count && i < kMostNodes; i++) {
        char place[OMXSUP_NAME_SIZE];
        if (!nodes[i].is_usable) continue;
        if (omxsup_migrate(0, nodes[i].is_home ? "home" : nodes[i].address) < 0) return complain();
        if (omxsup_where(0, place, sizeof place) < 0) return complain();
        printf("%s: %d CPUs, load %.1f\n", place, nodes[i].cpus, nodes[i].load);
    }
    return omxsup_migrate(0, "balance") < 0 ? complain() : 0;
}
