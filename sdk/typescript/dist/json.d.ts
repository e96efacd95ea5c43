export declare const STRING_OR_NUMBER: RegExp;
type Members = Record<string, unknown>;
export declare function isObject(value: unknown): value is Members;
/** Like JSON.parse, but an integer beyond ±(2^53 - 1) becomes a bigint. */
export declare function parse(text: string): unknown;
/**
 * Returns what `value` is after a round trip through JSON, in objects that inherit nothing. Properties that are
 * undefined are left out. Any other value that would not survive causes a TypeError, whose path starts with `name`.
 */
export declare function copy<T>(value: T, name: string): T;
/** Like `copy`, but it also keeps what only a state can hold: Date, Map, Set, and bigints of any size. */
export declare function copyState<T>(value: T, name?: string): T;
/** Like JSON.stringify, with bigints and the checks of `copy`. A `value` that is undefined becomes null. */
export declare function stringify(value: unknown, name?: string): string;
/** Reports whether two copies would be stored alike. */
export declare function equal(a: unknown, b: unknown): boolean;
export {};
