/* The union of pages to refresh; more than fifty become `*`, which stands for all and stays. */
#include "../author.h"

PLUGIN("saturating-set", THREE("dirty/site", "/home\n/shop", "/blog", "/shop"));

RESOLVE {
    list pages = union_of(siblings);
    return pages.length > 50 || contains(pages, TEXT("*")) ? merged_as(TEXT("*")) : merged_lines(pages);
}
