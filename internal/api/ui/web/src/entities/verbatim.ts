// JSON.parse rounds numbers above 2⁵³ and reorders keys such as "7". Users' values must appear as they are stored.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;
const VERBATIM = new Set(['"state"', '"value"', '"number"', '"position"', '"first"']);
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

/** readable undoes escapes that JSON does not need, such as \u003c. */
function readable(token: string): string {
  return token.includes("\\u") ? JSON.stringify(JSON.parse(token)) : token;
}

export const compact = (json: string): string => tokensOf(json).join("");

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
