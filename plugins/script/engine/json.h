/* JSON as scripts read and write it. The engine's own functions round large integers, drop repeated fields, and keep the order of
 * fields, which would make a merge depend on it. */
#ifndef REJOIN_JSON_H
#define REJOIN_JSON_H

#include "quickjs.h"

/* Reads UTF-8, and sorts the fields of each object. `on_number` gets the text of each number that a double may not hold exactly. */
JSValue json_parse(JSContext *js, const uint8_t *text, size_t length, JSValueConst on_number);

/* The text with sorted fields and no white space. Throws on what JSON cannot hold. */
JSValue json_write(JSContext *js, JSValueConst value);

#endif
