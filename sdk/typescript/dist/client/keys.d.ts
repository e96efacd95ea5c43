export declare function automaticKey(uuid?: string): string;
/** It goes by the form, so that the key of an UnknownOutcomeError names the same request when it is passed back. */
export declare function isAutomatic(key: string): boolean;
