/* The furthest state of a ticket, but `reopened` beats `closed`, which makes a circle with `resolved`. */
#include "../author.h"

PLUGIN("status-circle", THREE("ticket/1", "new", "assigned", "resolved"), TWO("ticket/2", "assigned", "closed"));

enum { NEW, ASSIGNED, REOPENED, RESOLVED, CLOSED };

static text NAMES[] = {REJOIN_TEXT("new"), REJOIN_TEXT("assigned"), REJOIN_TEXT("reopened"), REJOIN_TEXT("resolved"),
                       REJOIN_TEXT("closed")};

RESOLVE {
    list states = {.items = NAMES, .length = COUNT(NAMES)};
    uint32_t best = NEW;
    EACH (i, siblings) {
        uint32_t state = find(states, VALUE(i));
        if (state == states.length) {
            return keep();
        }
        bool reopens = (state == REOPENED && best == CLOSED) || (state == CLOSED && best == REOPENED);
        best = reopens ? REOPENED : maximum(best, state);
    }
    return merged_as(NAMES[best]);
}
