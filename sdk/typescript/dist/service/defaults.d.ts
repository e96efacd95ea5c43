export declare const DELETED = "$drover.deleted";
/** Checks an initial state, and keeps it for `isGenerated`. Today's date differs only under another clock. */
export declare function sampleInitial(make: () => unknown): void;
/** Reports whether `make`, which has just returned `initial`, generates values such as IDs or times. */
export declare function isGenerated(make: () => unknown, initial: unknown): boolean;
/** Reports whether one of the defaults that a state lacks is generated. */
export declare function lacksGenerated(state: unknown, make: () => unknown, initial: unknown, deleted: string[]): boolean;
/** Removes DELETED from a stored state, and returns its paths, which are JSON pointers. */
export declare function takeDeleted(stored: unknown): string[];
/** Adds the keys of `initial` that `state` lacks and that were not deleted. It reports whether there were any. */
export declare function addDefaults(state: unknown, initial: unknown, deleted: readonly string[]): boolean;
/** Returns the state to store. Paths that were `deleted` before stay so, since a newer release may know them. */
export declare function withDeleted(state: unknown, initial: unknown, deleted: readonly string[]): unknown;
/** Returns the paths of `initial` that the `stored` state has, and its `upgraded` form lacks. */
export declare function deletedByUpgrade(stored: unknown, upgraded: unknown, initial: unknown): string[];
