// Compares a stored state with the initial state, which is all that a program knows of its type when it runs.
import { isObject } from "../json.js";
import { VALUE } from "./stored.js";
/** `deleted` has the JSON pointers of the keys that handlers have deleted. */
export function compareFields(stored, initial, deleted) {
    const fields = { unknown: [], missing: [] };
    const keys = [];
    const compare = (value, defaults, path) => {
        if (!isObject(value) || !isObject(defaults) || Object.hasOwn(value, VALUE))
            return;
        let lacksField = false;
        for (const [key, member] of Object.entries(defaults)) {
            const at = `${path}/${key.replaceAll("~", "~0").replaceAll("/", "~1")}`;
            if (Object.hasOwn(value, key)) {
                if (differInKind(value[key], member))
                    fields.mistyped = [...(fields.mistyped ?? []), key];
                compare(value[key], member, at);
            }
            else if (!deleted.includes(at)) {
                fields.missing.push(key);
                lacksField = true;
            }
        }
        const isRecord = lacksField || (path === "" && Object.keys(defaults).length > 0);
        for (const key of Object.keys(value)) {
            if (!Object.hasOwn(defaults, key) && !key.startsWith("$drover."))
                (isRecord ? fields.unknown : keys).push(key);
        }
    };
    compare(stored, initial, "");
    if (keys.length > 0)
        fields.keys = keys;
    if (stored !== undefined && stored !== null && isObject(initial) && !isObject(stored)) {
        fields.unreadable = `want an object like the initial state, not a JSON ${jsonKind(stored)}`;
    }
    return fields;
}
function differInKind(stored, initial) {
    if (initial === null || initial === undefined)
        return false;
    return stored === null ? ["array", "object"].includes(jsonKind(initial)) : jsonKind(stored) !== jsonKind(initial);
}
function jsonKind(value) {
    if (Array.isArray(value) || value instanceof Map || value instanceof Set)
        return "array";
    if (value instanceof Date)
        return "string";
    return typeof value === "bigint" ? "number" : typeof value;
}
