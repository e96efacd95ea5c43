export interface Fields {
    unknown: string[];
    missing: string[];
    mistyped?: string[];
}
/** `deleted` has the JSON pointers of the keys that handlers have deleted. */
export declare function compareFields(stored: unknown, initial: unknown, deleted: readonly string[]): Fields;
