// Gives a stored state the fields that a newer release has added to its initial state.
//
// A missing key is either new or deleted. To tell which, a state that lacks keys of the initial state is stored with
// their paths under DELETED. Handlers never see that key.
import { copyState, equal, isObject } from "../json.js";
export const DELETED = "$drover.deleted";
/** What each function for an initial state has returned at startup. One that has returned two values has no entry. */
const samples = new WeakMap();
/** Checks an initial state, and keeps it for `isGenerated`. */
export function sampleInitial(make) {
    samples.set(make, copyState(make()));
}
/** Reports whether `make`, which has just returned `initial`, generates values such as IDs or times. */
export function isGenerated(make, initial) {
    if (!equal(samples.get(make), initial))
        samples.delete(make);
    return !samples.has(make);
}
/** Removes DELETED from a stored state, and returns its paths, which are JSON pointers. */
export function takeDeleted(stored) {
    if (!isObject(stored) || !Object.hasOwn(stored, DELETED))
        return [];
    const paths = stored[DELETED];
    delete stored[DELETED];
    return Array.isArray(paths) ? paths.filter((path) => typeof path === "string") : [];
}
/** Adds the keys of `initial` that `state` lacks and that were not deleted. It reports whether there were any. */
export function addDefaults(state, initial, deleted) {
    let added = false;
    eachMissing(state, initial, "", (path, parent, key, value) => {
        if (deleted.includes(path))
            return;
        Object.defineProperty(parent, key, { value, enumerable: true, writable: true, configurable: true });
        added = true;
    });
    return added;
}
/** Returns the state to store. Paths that were `deleted` before stay so, since a newer release may know them. */
export function withDeleted(state, initial, deleted) {
    if (!isObject(state))
        return state;
    const paths = deleted.filter((path) => lookUp(state, path) === undefined);
    eachMissing(state, initial, "", (path) => paths.push(path));
    return paths.length === 0 ? state : { ...state, [DELETED]: [...new Set(paths)].sort() };
}
/** Returns the paths of `initial` that the `stored` state has, and its `upgraded` form lacks. */
export function deletedByUpgrade(stored, upgraded, initial) {
    const paths = [];
    eachMissing(upgraded, initial, "", (path) => paths.push(path));
    return paths.filter((path) => lookUp(stored, path) !== undefined);
}
function eachMissing(state, initial, prefix, visit) {
    if (!isObject(state) || !isObject(initial))
        return;
    for (const key of Object.keys(initial)) {
        const present = member(state, key);
        if (present !== undefined && !isObject(present))
            continue;
        const path = `${prefix}/${key.replaceAll("~", "~0").replaceAll("/", "~1")}`;
        if (present === undefined)
            visit(path, state, key, initial[key]);
        else
            eachMissing(present, initial[key], path, visit);
    }
}
function lookUp(state, path) {
    const steps = path.split("/").slice(1);
    return steps.map((step) => step.replaceAll("~1", "/").replaceAll("~0", "~")).reduce(member, state);
}
function member(parent, key) {
    return isObject(parent) && Object.hasOwn(parent, key) ? parent[key] : undefined;
}
