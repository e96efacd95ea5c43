/** Returns what is wrong with the signature, or undefined if it is valid. `now` is in milliseconds. */
export declare function signatureProblem(header: string | undefined, body: Uint8Array, secrets: readonly string[], now: number): string | undefined;
