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
type Members = Record<string, unknown>;
/** An object of a state, with keys that the initial state does not list at its place. */
export interface Extended {
    path: string[];
    object: Members;
    listed: Members;
}
/** `listed` is the initial state with its undefined members. An empty object in it stands for a map. */
export declare function findExtended(state: unknown, listed: unknown, path?: string[], found?: Extended[]): Extended[];
/** Describes the loss if a turn has built one of the objects anew from its listed keys, and so dropped another. */
export declare function lossIn(extended: readonly Extended[], state: unknown, twins?: Twins): string | undefined;
/** Finds the objects that a handler copies. A place names an object of the state, or an entry. */
export declare class Twins {
    #private;
    adding: boolean;
    /** Repeats each member under a key that no program knows. Only a copy of the object then has such keys. */
    add(object: Members, place: string): void;
    isCopy(now: Members, place: string): boolean;
}
/** Returns the keys that a new object lacks. One that was deleted, or is set to undefined, is dropped on purpose. */
export declare function droppedKeys(old: unknown, now: unknown, place: string, twins?: Twins): string[];
export {};
