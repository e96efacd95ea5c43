/** Returns the secrets in the file DROVER_SECRET_FILE, or none if that variable is not set. */
export declare function secretsFromEnvironment(): string[];
/** Returns what is wrong with the signature, or undefined if it is valid. `now` is in milliseconds. */
export declare function signatureProblem(header: string | undefined, body: Uint8Array, secrets: readonly string[], now: number): string | undefined;
