/* The ten best players of `score,player` rows, each with their best row. */
#include "../author.h"

PLUGIN("top-ten-scores", THREE("board/1", "900,anna\n750,bert", "810,bert", "640,carl"));

static int64_t score_of(text row) {
    int64_t score;
    return parse_number(before(row, ','), &score) ? score : -1;
}

static int best_first(text a, text b) {
    int64_t lead = score_of(a) - score_of(b);
    return lead == 0 ? compare(a, b) : lead > 0 ? -1 : 1;
}

RESOLVE {
    list rows = lines_of(siblings), players = {0};
    sort_by(rows, best_first);
    EACH (i, rows) {
        if (score_of(rows.items[i]) < 0) {
            return keep();
        }
        text player = after(rows.items[i], ',');
        if (players.length < 10 && !contains(players, player)) {
            push(&players, player);
            write_line(rows.items[i]);
        }
    }
    return merged();
}
