import { type Match, type Query } from "./query.ts";
/** The definition of an index, with the keys of node.toml. */
export interface Index {
    on?: string;
    by: readonly string[];
    show?: readonly string[];
}
/** The JSON of a state or an entry. */
export interface Indexed {
    id: string;
    key?: string;
    value: unknown;
}
/** Throws if a new value exceeds a limit of the index that the old one does not. */
export declare function checkChange(index: Index, id: string, old: unknown, value: unknown): void;
export declare function find(index: Index, items: Indexed[], query: Query): Match[];
