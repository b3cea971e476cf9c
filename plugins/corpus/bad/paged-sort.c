/* The union of member ids, sorted in pages of 4,096; the pages are never merged with each other. */
#include "../author.h"

PLUGIN("paged-sort", THREE("members/chess", "1007,1012", "1003", "1012,1040"));

enum { PAGE = 4096 };

RESOLVE {
    list done = {0}, page = {0};
    EACH (i, siblings) {
        split(&page, VALUE(i), ',');
        page = set_of(page);
        if (page.length >= PAGE) {
            EACH (n, page) {
                push(&done, page.items[n]);
            }
            page.length = 0;
        }
    }
    EACH (n, page) {
        push(&done, page.items[n]);
    }
    write_list(done, ',');
    return merged();
}
