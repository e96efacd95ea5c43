import { type CollectionInput, type EntityResult, type Need, type Write } from "./service/protocol.ts";
export declare class TestEntries {
    #private;
    /** Repeats a call until it has all the entries that it needs. */
    call(run: (collections: Record<string, CollectionInput>) => EntityResult | {
        need: Need[];
    }): EntityResult;
    /** Throws if a node would refuse the writes of a turn. */
    check(writes: Write[]): void;
    apply(writes: Write[]): void;
    /** Returns the entries of a collection in key order, in their stored form. */
    all(name: string): [string, unknown][];
}
