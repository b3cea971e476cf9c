/* The lowest price as it was written; of `1.5` and `1.50` the first stays. */
#include "../author.h"

PLUGIN("decimal-prices", THREE("price/kettle", "24.99", "19.95", "21.49"));

RESOLVE {
    uint32_t best = 0;
    double lowest = 0, price;
    EACH (i, siblings) {
        if (!parse_decimal(VALUE(i), &price)) {
            return keep();
        }
        if (i == 0 || price < lowest) {
            lowest = price;
            best = i;
        }
    }
    return merged_as(VALUE(best));
}
