export declare const TYPES = "$drover.types";
/** Holds a state that needs TYPES and is not an object. */
export declare const VALUE = "$drover.value";
/** Returns the JSON form of a state. `initial` is the state of a new entity. */
export declare function pack(state: unknown, initial: unknown, name?: string): unknown;
/** Reverses `pack`, in place, except for what `alignNumbers` does. */
export declare function unpack(stored: unknown): unknown;
/** Gives each safe integer the type that its field has in `initial`, in place. */
export declare function alignNumbers(value: unknown, initial: unknown): unknown;
