// Validation of messages, by a function or by any library that implements Standard Schema.
import { BadMessage, Refusal } from "./definition.js";
/**
 * Returns a handler that first checks its message, with a schema or with a function that returns the message or
 * throws. The caller of an invalid message gets status 400.
 */
export function validated(validator, handler) {
    // Some schemas are functions too, so this is the test that tells them apart.
    if ("~standard" in validator)
        return (turn, message) => handler(turn, applySchema(validator, message));
    return (turn, message) => handler(turn, applyFunction(validator, message));
}
function applyFunction(parse, message) {
    let value;
    try {
        value = parse(message);
    }
    catch (error) {
        if (error instanceof Refusal)
            throw error;
        throw new BadMessage(error instanceof Error ? error.message : String(error));
    }
    return synchronous(value, "a validator must be synchronous");
}
function applySchema(schema, message) {
    const result = synchronous(schema["~standard"].validate(message), "a schema must be synchronous");
    if (!result.issues)
        return result.value;
    throw new BadMessage(result.issues.slice(0, 5).map(describeIssue).join("; "));
}
function describeIssue({ message, path = [] }) {
    const steps = path.map((step) => String(typeof step === "object" ? step.key : step));
    return steps.length > 0 ? `${steps.join(".")}: ${message}` : message;
}
/** Returns `value` unless it is a promise. */
export function synchronous(value, problem) {
    if (!(value instanceof Promise))
        return value;
    value.catch(() => { }); // an unhandled rejection would end the process
    throw new TypeError(problem);
}
