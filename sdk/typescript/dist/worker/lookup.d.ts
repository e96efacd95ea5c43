import type { LookupFunction } from "node:net";
/** Each new connection looks its name up, and a lookup outlives the attempt that has started it. */
export declare function createLookup(): LookupFunction;
