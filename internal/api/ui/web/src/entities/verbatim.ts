// JSON.parse rounds numbers above 2⁵³ and reorders keys such as "7". Users' values must appear as they are stored.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;
const VERBATIM = new Set(['"state"', '"value"', '"number"', '"position"', '"first"', '"fields"']);
const DEEPEST_INDENT = 16;

const tokensOf = (json: string): string[] => json.match(TOKEN) ?? [];
const opens = (token?: string) => token === "{" || token === "[";
const closes = (token?: string) => token === "}" || token === "]";

/** parseVerbatim is like JSON.parse, but the value of each member in VERBATIM becomes a string with its JSON text. */
export function parseVerbatim<T>(json: string): T {
  const tokens = tokensOf(json);
  const out: string[] = [];
  for (let i = 0; i < tokens.length; ) {
    const verbatim = tokens[i - 1] === ":" && VERBATIM.has(tokens[i - 2] ?? "");
    const start = i;
    let depth = 0;
    do {
      depth += Number(opens(tokens[i])) - Number(closes(tokens[i]));
      i++;
    } while (verbatim && depth > 0 && i < tokens.length);
    const text = tokens.slice(start, i).map(readable).join("");
    out.push(verbatim ? JSON.stringify(text) : text);
  }
  return JSON.parse(out.join(""));
}

const BIDI = /\p{Bidi_Control}/gu;

/** escapeBidi escapes the characters that change the direction of text, which would scramble the JSON around them. */
export const escapeBidi = (json: string): string =>
  json.replace(BIDI, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** restore undoes escapeBidi for the characters that the original has without an escape. */
function restore(text: string, original: string, escapes: RegExp): string {
  const plain = new Map(original.match(BIDI)?.map((character) => [escapeBidi(character), character]));
  return plain.size ? text.replace(escapes, (escaped) => plain.get(escaped) ?? escaped) : text;
}

/** unescapeBidi is restore for JSON, where a backslash can itself be escaped. */
export const unescapeBidi = (json: string, original: string): string =>
  restore(json, original, /\\(?:u[0-9a-f]{4}|.)/g);

/** unescapeBidiInText is restore for plain text. */
export const unescapeBidiInText = (text: string, original: string): string =>
  restore(text, original, /\\u[0-9a-f]{4}/g);

/** readable undoes escapes that neither JSON nor the reader needs, such as \u003c. */
function readable(token: string): string {
  return token.includes("\\u") ? unescapeBidi(escapeBidi(JSON.stringify(JSON.parse(token))), token) : token;
}

/** indent puts each member and element on a line of its own. */
export function indent(json: string): string {
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, DEEPEST_INDENT))}`;
  const pieces = tokensOf(json).map((token, i, tokens) => {
    depth += Number(opens(token)) - Number(closes(token));
    if (token === "," || (opens(token) && !closes(tokens[i + 1]))) return token + newLine();
    if (closes(token) && !opens(tokens[i - 1])) return newLine() + token;
    return token === ":" ? ": " : token;
  });
  return pieces.join("");
}
