// Converts a state with Dates, Maps, Sets and bigints to JSON and back.
//
// Each of them is written as plain JSON, and its type is noted under TYPES, in a tree that mirrors the state. So the
// values stay readable, and no data from a message can pose as a type.
import { copyState, isObject } from "../json.js";
export const TYPES = "$drover.types";
/** Holds a state that needs TYPES and is not an object. */
export const VALUE = "$drover.value";
/** Returns the JSON form of a state. `initial` is the state of a new entity. */
export function pack(state, initial, name = "state") {
    const root = { state: copyState(state, name) };
    const wasObject = isObject(root.state);
    const types = flatten(root, "state", initial);
    if (types === undefined)
        return root.state;
    return { ...(wasObject ? root.state : { [VALUE]: root.state }), [TYPES]: types };
}
/** Replaces a member with its JSON form, and returns the types that this has lost. */
function flatten(parent, key, initial) {
    const value = parent[key];
    if (typeof value === "bigint") {
        return typeof initial === "number" || !Number.isSafeInteger(Number(value)) ? undefined : "bigint";
    }
    if (typeof value !== "object" || value === null)
        return undefined;
    if (value instanceof Date) {
        parent[key] = value.toISOString();
        return "Date";
    }
    if (value instanceof Map || value instanceof Set) {
        parent[key] = [...value];
        const inner = flatten(parent, key, undefined);
        return inner ? [value.constructor.name, inner] : value.constructor.name;
    }
    const defaults = isObject(initial) && isObject(value) ? initial : undefined;
    const members = [];
    for (const name of Object.keys(value)) {
        const types = flatten(value, name, defaults?.[name]);
        if (types)
            members.push([name, types]);
    }
    return members.length > 0 ? Object.fromEntries(members) : undefined;
}
/** Reverses `pack`, in place, except for what `alignNumbers` does. */
export function unpack(stored) {
    if (!isObject(stored) || !Object.hasOwn(stored, TYPES))
        return stored;
    const types = stored[TYPES];
    delete stored[TYPES];
    return revive(Object.hasOwn(stored, VALUE) ? stored[VALUE] : stored, types);
}
/** A value that does not fit its type stays as it is: a library that knows no types may have changed it. */
function revive(value, types) {
    if (Array.isArray(types))
        return revive(revive(value, types[1]), types[0]);
    if (types === "bigint" && Number.isSafeInteger(value))
        return BigInt(value);
    if (types === "Date" && typeof value === "string" && !Number.isNaN(Date.parse(value)))
        return new Date(value);
    if (types === "Map" && Array.isArray(value) && value.every(Array.isArray))
        return new Map(value);
    if (types === "Set" && Array.isArray(value))
        return new Set(value);
    if (isObject(types) && typeof value === "object" && value !== null) {
        const members = value;
        for (const key of Object.keys(types))
            if (Object.hasOwn(members, key))
                members[key] = revive(members[key], types[key]);
    }
    return value;
}
function isNumeric(value) {
    return typeof value === "number" || typeof value === "bigint";
}
/** Gives each safe integer the type that its field has in `initial`, in place. */
export function alignNumbers(value, initial) {
    if (isNumeric(value) && isNumeric(initial) && Number.isSafeInteger(Number(value))) {
        return typeof initial === "bigint" ? BigInt(value) : Number(value);
    }
    if (isObject(value) && isObject(initial)) {
        for (const key of Object.keys(initial))
            if (Object.hasOwn(value, key))
                value[key] = alignNumbers(value[key], initial[key]);
    }
    return value;
}
