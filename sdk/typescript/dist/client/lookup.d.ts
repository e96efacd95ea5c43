import type { LookupFunction } from "node:net";
/**
 * Returns the lookup for one name. Each new connection looks it up, and a lookup outlives the attempt that has started
 * it. Connecting begins with the address at the index `first()`, modulo their number.
 */
export declare function createLookup(first: () => number): LookupFunction;
