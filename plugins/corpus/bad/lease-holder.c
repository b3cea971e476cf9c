/* The first claim that is not 90 seconds old holds the lease; a claim that lost once cannot inherit it. */
#include "../author.h"

PLUGIN("lease-holder", THREE("lease/mailer", "worker-2", "worker-7", "worker-1"));

enum { LEASE_SECONDS = 90 };

RESOLVE {
    uint32_t holder = latest(siblings);
    uint64_t now_seconds = TIME(holder) / 1000;
    EACH (i, siblings) {
        if (TIME(i) / 1000 + LEASE_SECONDS > now_seconds && is_later(siblings, holder, i)) {
            holder = i;
        }
    }
    return rejoin_pick(holder);
}
