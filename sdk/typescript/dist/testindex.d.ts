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
export declare function find(index: Index, items: Indexed[], query: Query): Match[];
