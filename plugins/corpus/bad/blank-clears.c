/* The union of lines; a value of nothing but blanks clears the list, and the empty result clears nothing. */
#include "../author.h"

PLUGIN("blank-clears", THREE("todo/anna", "call Bert", "buy milk\ncall Bert", "pay rent"));

RESOLVE {
    EACH (i, siblings) {
        if (VALUE(i).length > 0 && trim(VALUE(i)).length == 0) {
            return merged_as(TEXT(""));
        }
    }
    return merged_lines(union_of(siblings));
}
