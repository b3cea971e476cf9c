/* The quick half of the check in ../runtime/shape.js, which defines shapes and says why a value does not fit. */
#ifndef REJOIN_SHAPE_H
#define REJOIN_SHAPE_H

#include "quickjs.h"

/* Runs once, before any script. */
void shape_start(JSContext *js);

/* True only if `misfit` would find nothing. False also for what is not plain data, such as a getter. */
JSValue shape_fits(JSContext *js, JSValueConst value, JSValueConst shape, JSValueConst misfit);

#endif
