// Requests to the node that has served the page. Paths are relative, so a proxy may put a prefix before them.

/** Problem is a request that has failed. Its status is 0 if no answer came. */
export class Problem extends Error {
  constructor(
    readonly status: number,
    message: string,
    readonly hint = "",
    /** The node's reply is missing, so the request may have taken effect. */
    readonly unanswered = false,
    readonly code = "",
  ) {
    super(message);
  }
}

export function problemOf(error: unknown): Problem {
  return error instanceof Problem ? error : new Problem(0, "The node is not responding.", "", true);
}

/** The token lives as long as the tab, and never enters a URL. */
export const token = {
  get: () => sessionStorage.getItem("token") ?? "",
  set(value: string) {
    sessionStorage.setItem("token", value);
    location.reload();
  },
  /** forget also removes the drafts of states. */
  forget() {
    sessionStorage.clear();
    location.reload();
  },
};

const CLOCK_TOLERANCE = 5000; // the header Date has whole seconds, and a reply takes time

let clockOffset = 0;

/** now is the node's time. The browser's clock may be wrong. */
export const now = (): number => Date.now() + clockOffset;

export async function request(path: string, init: RequestInit): Promise<Response> {
  const headers = new Headers(init.headers);
  if (token.get()) headers.set("Authorization", `Bearer ${token.get()}`);
  // A proxy that decodes the path could turn an ID into another entity. With this header the node refuses instead.
  const [route = ""] = path.split("?");
  if (route.includes("%")) headers.set("Drover-Path", `/${route}`);

  const response = await fetch(path, { ...init, headers, cache: "no-store" });
  if (response.ok) {
    const offset = Date.parse(response.headers.get("Date") ?? "") - Date.now();
    if (!Number.isNaN(offset)) clockOffset = Math.abs(offset) > CLOCK_TOLERANCE ? offset : 0;
    return response;
  }
  const body: { detail?: string; hint?: string; code?: string } = await response.json().catch(() => ({}));
  const { status } = response;
  if (body.detail) throw new Problem(status, body.detail, body.hint, false, body.code);
  // The node explains its errors, so this one is a proxy's.
  throw new Problem(status, `The request failed with status ${status}.`, "", status >= 500);
}

/** url escapes each value of a template. */
export function url(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw(parts, ...values.map(encodeURIComponent));
}
