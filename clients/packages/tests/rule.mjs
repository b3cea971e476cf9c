// Uses the package as the module "rejoin", as a script's unit test does.

import assert from "node:assert/strict";
import { record, union } from "rejoin";

assert.deepEqual(record({ ids: union })({ ids: [10] }, { ids: [9] }), { ids: [9, 10] });
