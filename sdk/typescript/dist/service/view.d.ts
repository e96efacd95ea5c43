import { type Span } from "./order.ts";
import type { CollectionInput, Need } from "./protocol.ts";
export declare class Views {
    #private;
    /** The needs of all turns so far, as JSON. */
    readonly needs: Set<string>;
    /** The need that has stopped the current turn, or "". */
    stoppedBy: string;
    /** The number of sets and deletes in this call, including those that were undone. */
    writeCount: number;
    constructor(inputs?: Record<string, CollectionInput>);
    of(name: string): View;
    stop(need: Need): never;
    /** Throws again if the handler has caught the stop. */
    checkRunning(): void;
    /** Keeps the turn's writes, and returns the member that they add to its outcome. */
    commit(): string;
    /** Undoes the writes that are not committed. */
    endTurn(): void;
}
export declare class View {
    #private;
    constructor(views: Views, name: string, { count, entries, absent, ranges }: CollectionInput);
    /** Stops the turn unless `value` can answer for all the keys. */
    require(keys: string[]): void;
    value(key: string): unknown;
    count(): number;
    range(span: Span, reverse: boolean, limit: number): string[];
    write(key: string, value: unknown): void;
    /** Returns the current turn's writes as JSON. */
    writes(): string[];
    commit(): void;
    rollBack(): void;
}
