export interface Fields {
    unknown: string[];
    missing: string[];
    mistyped?: string[];
    /** The stored keys of objects that may be maps. They are data, so the next release cannot rename them. */
    keys?: string[];
    unreadable?: string;
    collections?: string[];
}
/** `deleted` has the JSON pointers of the keys that handlers have deleted. */
export declare function compareFields(stored: unknown, initial: unknown, deleted: readonly string[]): Fields;
