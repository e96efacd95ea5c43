// Numbers, times and lists for people.

const numbers = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const smallNumbers = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const shortNumbers = new Intl.NumberFormat("en", { notation: "compact" });
const times = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const days = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });
const dates = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", year: "numeric" });
const lists = new Intl.ListFormat("en-GB");

export const byName = new Intl.Collator("en", { numeric: true }).compare;
export const short = (n: number) => shortNumbers.format(n);
export const figure = (n?: number | null) => (n == null ? "–" : numbers.format(n).replaceAll(",", "\u202f"));
/** metricValue keeps the digits of a small value, which figure would show as 0. */
export const metricValue = (n: number) => (n < 100 ? smallNumbers.format(n) : figure(Math.round(n)));
export const count = (n: number, one: string, many = `${one}s`) => `${figure(n)} ${n === 1 ? one : many}`;
export const micros = (n: number) => (n < 1000 ? `${n} µs` : `${figure(n / 1000)} ms`);
export const sum = (all: number[]) => all.reduce((a, b) => a + b, 0);
export const shortDigests = (text: string) => text.replace(/(sha256:[0-9a-f]{12})[0-9a-f]{52}/g, "$1…");

export function list(names: string[]): string {
  return lists.format(names.length > 6 ? [...names.slice(0, 5), `${names.length - 5} more`] : names);
}

/** firstLines cuts a long list of sentences short, and says so. */
export function firstLines(lines: string[], most = 5): string[] {
  return lines.length > most + 1 ? [...lines.slice(0, most), `And ${figure(lines.length - most)} more.`] : lines;
}

/** largestFirst lists types with their counts. */
export function largestFirst(rows: { type: string; n: number }[]): string {
  return list(rows.toSorted((a, b) => b.n - a.n).map(({ type, n }) => `${type} (${figure(n)})`));
}

/** typeNames has the cluster's types, whose case a sentence must keep. */
export const typeNames = new Set<string>();

/** sentence makes one of a node's remark, which begins in lower case. A command or a type keeps its case. */
export function sentence(text: string): string {
  const [word = ""] = text.split(/[ :,']/, 1);
  const first = word === "drover" || typeNames.has(word) ? text.charAt(0) : text.charAt(0).toUpperCase();
  return first + text.slice(1) + (/(^|[.?!])$/.test(text) ? "" : ".");
}

export function clock(time: string): string {
  const [at, now] = [new Date(time), new Date()];
  if (at.toDateString() === now.toDateString()) return times.format(at);
  return `${(at.getFullYear() === now.getFullYear() ? days : dates).format(at)} ${times.format(at)}`;
}

export function bytes(n: number): string {
  const power = Math.min(Math.floor(Math.log2(Math.max(n, 1)) / 10), 4);
  return `${figure(n / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}
