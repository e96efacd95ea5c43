// The file of secrets that a service shares with the nodes.

import { readFileSync } from "node:fs";

// biome-ignore lint/suspicious/noControlCharactersInRegex: they show mixed encodings, and a NUL is HMAC's empty key
const STRAY = /[\x00-\x08\x0e-\x1f\x85\ufeff]/;

/** Returns the secrets in the file DROVER_SECRET_FILE, or none if that variable is not set. */
export function secretsFromEnvironment(): string[] {
  const file = process.env.DROVER_SECRET_FILE;
  if (!file) return [];
  const secrets = parseSecrets(readFileSync(file));
  if (!secrets) throw new Error(`DROVER_SECRET_FILE ${file} is not plain text: save it as UTF-8`);
  if (secrets.length === 0) throw new Error(`DROVER_SECRET_FILE ${file} is empty: write one secret a line`);
  return secrets;
}

/** Returns the lines that are neither blank nor comments, or undefined if the contents are not plain text. */
export function parseSecrets(contents: Buffer): string[] | undefined {
  let text: string;
  try {
    text = decode(contents);
  } catch {
    return undefined;
  }
  const lines = text.split("\n").map((line) => line.trim());
  if (STRAY.test(text) || lines.some((line) => line.includes("\r"))) return undefined;
  return lines.filter((line) => line !== "" && !line.startsWith("#"));
}

/** Decodes UTF-16 if a byte-order mark says so, and otherwise UTF-8. */
function decode(contents: Buffer): string {
  const encoding = { fffe: "utf-16le", feff: "utf-16be" }[contents.toString("hex", 0, 2)] ?? "utf-8";
  return new TextDecoder(encoding, { fatal: true }).decode(contents);
}
