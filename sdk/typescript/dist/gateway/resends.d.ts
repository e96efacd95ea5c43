/** A gateway remembers at least this many calls, and at most twice as many. */
export declare const MIN_REMEMBERED = 50000;
export declare class RecentCalls {
    #private;
    has(id: string): boolean;
    /** Records a call, and reports whether it was already known. */
    record(id: string): boolean;
}
/**
 * Lets an ask run only once where the type may forget its keys. The second copy may reach another gateway, or this one
 * after a restart, so an ask needs a ticket, which only its issuer accepts, and only once.
 */
export declare class Tickets {
    #private;
    issue(): string;
    isOwn(ticket: string): boolean;
    /** Reports whether the ticket was unused. */
    use(ticket: string): boolean;
}
