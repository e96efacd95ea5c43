import type { LogEntry } from "./service/definition.ts";
import { type Outcome } from "./service/protocol.ts";
export declare class TestLog {
    #private;
    next: number;
    /** Throws as a node refuses, before anything is changed. */
    apply({ append, trim, delete: deleted }: Outcome): void;
    /** Returns copies of the entries between two positions. */
    between(after: number, before: number): LogEntry[];
}
export declare function fitsAnEffect(entries: LogEntry[]): boolean;
