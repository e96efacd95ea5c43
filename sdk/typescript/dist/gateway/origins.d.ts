export declare class Origins {
    #private;
    constructor(listed: readonly string[], log: (error: unknown) => void);
    /** Returns the CORS headers of a request, or rejects it. Sec-Fetch-Site survives a proxy that changes Host. */
    check(header: (name: string) => string | undefined): Record<string, string>;
}
