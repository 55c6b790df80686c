// Calls that a guest makes only in a held mode (tests/harness/held_moves.py). The first shows where the dynamic
// loader's calls end. The others follow its first line or precede its exit, and can be held until it moves.
#pragma once
#include <stdlib.h>
#include <unistd.h>

static int guest_owes_a_call;

__attribute__((constructor)) static void guest_announce_main(void) {
    if (!getenv("GUEST_ANNOUNCES_MAIN")) return;
    unsetenv("GUEST_ANNOUNCES_MAIN");
    guest_owes_a_call = 1;
    getpgrp();
}

__attribute__((destructor)) static void guest_offer_a_move(void) {
    if (!guest_owes_a_call) return;
    guest_owes_a_call = 0;
    getpgrp();
    getpgrp();  // For a way through home, if the next node was refused.
}
