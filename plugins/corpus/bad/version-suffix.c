/* The highest version, a release above its candidates; of two suffixes of one version the first stays. */
#include "../author.h"

PLUGIN("version-suffix", THREE("firmware/7", "1.4.2", "1.10.0", "1.9.7"), TWO("firmware/8", "2.0.0-rc1", "2.0.0"));

RESOLVE {
    int64_t best[3] = {-1, 0, 0}, parts[3];
    text suffix = TEXT("");
    EACH (i, siblings) {
        if (!parse_version(before(VALUE(i), '-'), parts)) {
            return keep();
        }
        int order = compare_versions(parts, best);
        if (order > 0 || (order == 0 && after(VALUE(i), '-').length == 0)) {
            for (int p = 0; p < 3; p++) {
                best[p] = parts[p];
            }
            suffix = after(VALUE(i), '-');
        }
    }
    for (int p = 0; p < 3; p++) {
        if (p > 0) {
            write_byte('.');
        }
        write_number(best[p]);
    }
    if (suffix.length) {
        write_byte('-');
        write_text(suffix);
    }
    return merged();
}
