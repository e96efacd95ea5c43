import { type CollectionInput, type EntityResult, type Need, type Write } from "./service/protocol.ts";
export declare function limit(amount: number, most: number, what: string): void;
export declare class TestEntries {
    #private;
    /** Repeats a call until it has all the entries that it needs. */
    call(run: (collections: Record<string, CollectionInput>) => EntityResult | {
        need: Need[];
    }): EntityResult;
    /** Throws if a node would refuse the writes of a turn. */
    check(writes: Write[]): void;
    apply(writes: Write[]): void;
    /** Returns a value in its stored form, or undefined. */
    get(name: string, key: string): unknown;
    /** Returns the entries of a collection in key order, in their stored form. */
    all(name: string): [string, unknown][];
}
