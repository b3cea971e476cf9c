// The one thing that the rules take from the engine. The TypeScript client has its own version of this file.

import { native } from "../runtime/native.js";

/** JSON with sorted fields and no white space. */
export const canonical = native.write;
