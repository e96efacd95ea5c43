import { type Collection, type Item, type Range } from "./definition.ts";
import { type Twins } from "./fields.ts";
import type { View } from "./view.ts";
export declare function checkKey(key: string): string;
/** Returns a copy of a value in its stored form. */
export declare function packValue(value: unknown): unknown;
export declare class TurnCollection implements Collection<unknown> {
    #private;
    /** `stored` enables strict mode. It collects the values that the turn sets, in any collection. */
    constructor(name: string, view: View, stored?: Set<unknown>, upgrade?: (entry: unknown) => unknown, twins?: Twins);
    /** In strict mode, throws if the turn has changed a copy and has not set it. */
    static checkCopies(collection: TurnCollection, name: string): void;
    static lossIn(collection: TurnCollection): string | undefined;
    /** Stores entries as they are read. */
    static storeUpgraded(collection: TurnCollection, name: string, keys: string[]): void;
    get(key: string): unknown;
    getMany(keys: Iterable<string>): Map<string, unknown>;
    set(key: string, value: unknown): void;
    replace(key: string, value: unknown): void;
    delete(key: string): void;
    count(): number;
    range({ prefix, from, after, before, reverse, limit }: Range): Item<unknown>[];
}
