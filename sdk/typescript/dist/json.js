// JSON that neither rounds an integer nor changes a value silently.
const MAX_DEPTH = 1000;
const LONG_NUMBER = /\d{16}/;
export const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const INTEGER = /^-?\d+$/;
/** The prototype of copies. It is empty, so "__proto__" and "constructor" are ordinary keys in them. */
const BARE = Object.freeze(Object.create(null));
export function isObject(value) {
    if (typeof value !== "object" || value === null || Array.isArray(value))
        return false;
    return !(value instanceof Date || value instanceof Map || value instanceof Set);
}
/** Like JSON.parse, but an integer beyond ±(2^53 - 1) becomes a bigint. */
export function parse(text) {
    const rounded = JSON.parse(text);
    if (!LONG_NUMBER.test(text))
        return rounded;
    const quoted = text.replace(STRING_OR_NUMBER, (token) => token.length >= 16 && INTEGER.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token);
    return quoted.length === text.length ? rounded : restore(rounded, JSON.parse(quoted));
}
/** Replaces each number in `rounded` for which `quoted` has a string of digits. */
function restore(rounded, quoted) {
    if (typeof rounded === "number" && typeof quoted === "string")
        return BigInt(quoted);
    if (typeof rounded === "object" && rounded !== null) {
        const members = rounded;
        for (const key of Object.keys(members))
            members[key] = restore(members[key], quoted[key]);
    }
    return rounded;
}
/** Thrown inside a copy, which adds to the path on its way out. */
class Unsupported {
    path = "";
    problem;
    constructor(problem) {
        this.problem = problem;
    }
}
/** Whether the latest copy has met a number beyond the safe integers. */
let metLargeNumber = false;
/**
 * Returns what `value` is after a round trip through JSON, in objects that inherit nothing. Properties that are
 * undefined are left out. Any other value that would not survive causes a TypeError, whose path starts with `name`.
 */
export function copy(value, name) {
    return copyAll(value, name, false);
}
/** Like `copy`, but it also keeps what only a state can hold: Date, Map, Set, and bigints of any size. */
export function copyState(value, name = "state") {
    return copyAll(value, name, true);
}
function copyAll(value, name, inState) {
    metLargeNumber = false;
    try {
        return copyValue(value, 0, inState);
    }
    catch (error) {
        if (!(error instanceof Unsupported))
            throw error;
        throw new TypeError(`${name}${error.path.slice(0, 200)} ${error.problem}`);
    }
}
function copyValue(value, depth, inState) {
    switch (typeof value) {
        case "string":
        case "boolean":
            return value;
        case "number":
            if (Math.abs(value) <= Number.MAX_SAFE_INTEGER)
                return value === 0 ? 0 : value; // JSON.stringify drops -0
            if (!Number.isFinite(value))
                throw new Unsupported(`is ${value}, which JSON cannot hold: check the arithmetic`);
            metLargeNumber = true;
            return value;
        case "bigint":
            if (!inState && Number.isSafeInteger(Number(value)))
                return Number(value);
            metLargeNumber = true;
            return value;
        case "object":
            return value === null ? null : copyObject(value, depth + 1, inState);
        case "undefined":
            throw new Unsupported("is undefined, which JSON cannot hold: use null");
        default:
            throw new Unsupported(`is a ${typeof value}, which JSON cannot hold: use plain data`);
    }
}
function copyObject(value, depth, inState) {
    if (depth > MAX_DEPTH)
        throw new Unsupported(`contains itself, or is nested more than ${MAX_DEPTH} deep`);
    let key;
    try {
        if (Array.isArray(value)) {
            const elements = [];
            for (key = 0; key < value.length; key++)
                elements.push(copyValue(value[key], depth, inState));
            return elements;
        }
        const prototype = Object.getPrototypeOf(value);
        // The last test admits Object.prototype of any realm: some test runners have their own.
        if (prototype !== BARE && prototype !== null && Object.getPrototypeOf(prototype) !== null) {
            const kind = prototype.constructor?.name || "a class";
            if (inState && kind === "Map" && is(value, kind))
                return new Map(copyObject([...value], depth, true));
            if (inState && kind === "Set" && is(value, kind))
                return new Set(copyObject([...value], depth, true));
            if (inState && kind === "Date" && is(value, kind)) {
                if (Number.isNaN(value.getTime()))
                    throw new Unsupported("is an invalid Date: check what it was made from");
                return new Date(value.getTime());
            }
            throw new Unsupported(`is an instance of ${kind}, which JSON cannot hold: use plain objects, arrays, strings and numbers`);
        }
        const members = Object.create(BARE);
        for (key of Object.keys(value)) {
            const member = value[key];
            if (member !== undefined)
                members[key] = copyValue(member, depth, inState);
        }
        return members;
    }
    catch (error) {
        if (error instanceof Unsupported && key !== undefined)
            error.path = pathStep(key) + error.path;
        throw error;
    }
}
/** Recognises a built-in class of any realm, also in a browser. */
function is(value, kind) {
    return Object.prototype.toString.call(value) === `[object ${kind}]`;
}
function pathStep(key) {
    return typeof key === "string" && /^[a-z_]\w*$/i.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`;
}
/** Like JSON.stringify, with bigints and the checks of `copy`. A `value` that is undefined becomes null. */
export function stringify(value, name = "value") {
    const checked = copy(value ?? null, name);
    return metLargeNumber ? stringifyLarge(checked) : JSON.stringify(checked);
}
function stringifyLarge(value) {
    if (typeof value === "bigint")
        return String(value);
    // With an exponent it is parsed as a number again, and not as a bigint.
    if (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER)
        return value.toExponential();
    if (Array.isArray(value))
        return `[${value.map(stringifyLarge).join(",")}]`;
    if (!isObject(value))
        return JSON.stringify(value);
    const members = Object.keys(value).map((key) => `${JSON.stringify(key)}:${stringifyLarge(value[key])}`);
    return `{${members.join(",")}}`;
}
/** Reports whether two copies would be stored alike. */
export function equal(a, b) {
    if (a === b)
        return true;
    if (Array.isArray(a))
        return Array.isArray(b) && a.length === b.length && a.every((item, i) => equal(item, b[i]));
    if (a instanceof Date)
        return b instanceof Date && a.getTime() === b.getTime();
    if (a instanceof Map)
        return b instanceof Map && equal([...a], [...b]);
    if (a instanceof Set)
        return b instanceof Set && equal([...a], [...b]);
    if (!isObject(a) || !isObject(b))
        return false;
    const keys = Object.keys(a);
    const others = Object.keys(b);
    return keys.length === others.length && keys.every((key, i) => key === others[i] && equal(a[key], b[key]));
}
