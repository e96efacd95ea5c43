/** Returns the secrets in the file DROVER_SECRET_FILE, or none if that variable is not set. */
export declare function secretsFromEnvironment(): string[];
/** Returns the lines that are neither blank nor comments, or undefined if the contents are not plain text. */
export declare function parseSecrets(contents: Buffer): string[] | undefined;
