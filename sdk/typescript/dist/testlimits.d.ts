import { type EntityResult } from "./service/protocol.ts";
interface Before {
    stored: {
        version: number;
        text: string;
    } | undefined;
    alarms: Map<string, {
        message: unknown;
    }>;
}
/** Throws if a node would not accept the result of a single turn. */
export declare function checkLimits({ stored, alarms }: Before, result: EntityResult): void;
export {};
