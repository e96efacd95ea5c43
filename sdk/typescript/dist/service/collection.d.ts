import { type Collection, type Item, type Range } from "./definition.ts";
import type { View } from "./view.ts";
export declare function checkKey(key: string): string;
/** Returns a copy of a value in its stored form. */
export declare function packValue(value: unknown): unknown;
export declare class TurnCollection implements Collection<unknown> {
    #private;
    constructor(view: View);
    get(key: string): unknown;
    getMany(keys: Iterable<string>): Map<string, unknown>;
    set(key: string, value: unknown): void;
    delete(key: string): void;
    count(): number;
    range({ prefix, from, after, before, reverse, limit }: Range): Item<unknown>[];
}
