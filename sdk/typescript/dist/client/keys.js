// Automatic idempotency keys. They travel as command IDs, whose number tells the entity to store no record of a read.
import { randomUUID } from "node:crypto";
const NUMBER = 0xffffn << 48n;
const AUTOMATIC = new RegExp(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}-${NUMBER}$`);
export function automaticKey(uuid = randomUUID()) {
    return `${uuid}-${NUMBER}`;
}
/** It goes by the form, so that the key of an UnknownOutcomeError names the same request when it is passed back. */
export function isAutomatic(key) {
    return AUTOMATIC.test(key);
}
