/** A gateway remembers at least this many calls, and at most twice as many. */
export declare const MIN_REMEMBERED = 50000;
export declare class RecentCalls {
    #private;
    has(id: string): boolean;
    /** Records a call, and reports whether it was already known. */
    record(id: string): boolean;
}
