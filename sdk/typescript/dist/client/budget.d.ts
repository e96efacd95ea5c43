export declare class RetryBudget {
    #private;
    recordSuccess(): void;
    recordRefusal(): void;
    refusedLately(): boolean;
    /** Reports whether the caller may retry. Without a token, it waits for one until `wait` resolves. */
    acquire(wait: (granted: Promise<void>) => Promise<void>): Promise<boolean>;
}
