// Answers a node's request, whatever server has received it.

import { isObject, parse } from "../json.ts";
import { RetryAfter, type Service } from "./definition.ts";
import { type EffectInput, type EntityInput, MAX_BODY, PROTOCOL_VERSION } from "./protocol.ts";
import { defaultRelease } from "./release.ts";
import { describe, type ErrorHandler, errorText, runEffect, runTurns } from "./run.ts";
import { secretsFromEnvironment } from "./secrets.ts";
import { signatureProblem } from "./signature.ts";

/** One service, for entities of any type; or several, each for the type that has its name. */
export type Services = Service | readonly Service[];

export interface HandlerOptions {
  /** A call must be signed with one of them. By default they are the lines of the file DROVER_SECRET_FILE. */
  secrets?: readonly string[];
  /** Gets each exception of a handler. By default it goes to stderr with its stack. */
  onError?: ErrorHandler;
}

/** The body is JSON if the status is 200, and otherwise plain text. */
export interface EndpointResponse {
  status: number;
  body: string;
  /** Of the code that has run turns. */
  release?: string;
  /** Why no handler has run. */
  reason?: "stopping" | "unknown-effect";
}

/** Registers a listener for the end of the request's connection. */
type OnGone = (listener: () => void) => void;

export const NOT_POST = { status: 405, body: "this is a Drover service: send commands to a node, which calls it" };
export const TOO_LARGE = { status: 413, body: `a request has at most ${MAX_BODY} bytes` };

export function headersOf({ status, release, reason }: EndpointResponse): Record<string, string> {
  const headers = { "Content-Type": status === 200 ? "application/json" : "text/plain; charset=utf-8" };
  if (reason) return { ...headers, "Drover-Reason": reason };
  return release ? { ...headers, "Drover-Release": encodeURIComponent(release) } : headers;
}

/** `header` names the release in responses. A hash is not described, or a rollback would refuse another build. */
type Served = Service & { readonly header: string };

/** The round trip replaces lone surrogates, which cannot be percent-encoded. */
function withRelease(service: Service): Served {
  const release = Buffer.from(service.release).toString();
  return { ...service, release, header: release || defaultRelease(service) };
}

const utf8 = new TextDecoder("utf-8", { fatal: true });

function logError(error: unknown, where: string): void {
  // Only the stack: the other properties of an error may hold a state.
  console.error("%s failed: %s", where, (error instanceof Error && error.stack) || errorText(error));
}

export class Endpoint {
  readonly #find: (type: string) => Served | undefined;
  readonly #secrets: readonly string[];
  readonly #onError: ErrorHandler;
  readonly #effects = new Set<Promise<unknown>>();
  readonly #strict = globalThis.process?.env.DROVER_DEV === "1";
  #stopping = false;

  constructor(services: Services, { secrets = secretsFromEnvironment(), onError = logError }: HandlerOptions) {
    if (secrets.some((secret) => !secret)) throw new TypeError("a secret must not be empty");
    this.#secrets = secrets;
    this.#onError = onError;
    if ("name" in services) {
      const only = withRelease(services);
      this.#find = () => only;
    } else {
      const byName = indexByName(services.map(withRelease));
      this.#find = (type) => byName.get(type);
    }
  }

  get checksSignatures(): boolean {
    return this.#secrets.length > 0;
  }

  /** Refuses further effects, and resolves once none is running and those that waited for them have been refused. */
  async stopEffects(): Promise<void> {
    this.#stopping = true;
    if ((await Promise.allSettled(this.#effects)).length > 0) await new Promise((resolve) => setTimeout(resolve, 250));
  }

  /** Only an effect is answered with a promise, which never rejects. */
  answer(
    body: Uint8Array,
    onGone: OnGone,
    signature?: string,
    origin?: string,
  ): EndpointResponse | Promise<EndpointResponse> {
    if (this.checksSignatures) {
      const problem = signatureProblem(signature, body, this.#secrets, Date.now());
      if (problem) return { status: 401, body: problem };
    } else if (origin !== undefined) {
      return { status: 403, body: "a web page may not call a service: send commands to a node" };
    }

    let request: unknown;
    try {
      request = parse(utf8.decode(body));
    } catch {
      return { status: 400, body: "the request is not valid JSON" };
    }
    if (!isObject(request) || request.v !== PROTOCOL_VERSION) {
      return { status: 400, body: `this library speaks version ${PROTOCOL_VERSION} of the protocol: check "v"` };
    }
    const type = typeof request.type === "string" ? request.type : "";
    const service = this.#find(type);
    if (!service) return { status: 404, body: `no service here is named ${JSON.stringify(type)}: check node.toml` };

    if (request.op === "turns" && Array.isArray(request.entities) && request.entities.every(isEntity)) {
      const answer = runTurns(service, type, request.entities, this.#onError, this.#strict);
      return { status: 200, body: answer, release: service.header };
    }
    if (request.op === "describe") return { status: 200, body: describe(service, request.checks === true) };
    if (request.op === "effect" && isEffect(request)) {
      if (this.#stopping) {
        return { status: 503, body: "the service is stopping, and starts no more effects", reason: "stopping" };
      }
      const attempt: Promise<EndpointResponse> = this.#effect(service, request, onGone).finally(() =>
        this.#effects.delete(attempt),
      );
      this.#effects.add(attempt);
      return attempt;
    }
    return { status: 400, body: "the request is not a valid turns, describe or effect request" };
  }

  async #effect(service: Service, input: EffectInput, onGone: OnGone): Promise<EndpointResponse> {
    const attempt = new AbortController();
    let running = true;
    onGone(() => running && attempt.abort(new DOMException("the node has abandoned the attempt", "AbortError")));
    const expire = () => attempt.abort(new DOMException("the attempt has timed out", "TimeoutError"));
    const timer = typeof input.timeout === "number" ? setTimeout(expire, input.timeout).unref() : undefined;
    try {
      return { status: 200, body: await runEffect(service, input, attempt.signal) };
    } catch (error) {
      if (error instanceof RetryAfter) {
        return { status: 200, body: JSON.stringify({ retry: { after: error.wait, text: errorText(error) } }) };
      }
      // A cancellation is no failure.
      if (attempt.signal.reason?.name !== "AbortError") {
        this.#onError(error, `effect ${JSON.stringify(input.name)} of ${input.type} ${JSON.stringify(input.id)}`);
      }
      const failed = { status: 500, body: errorText(error) };
      return service.effects.has(input.name) ? failed : { ...failed, reason: "unknown-effect" };
    } finally {
      running = false;
      clearTimeout(timer);
    }
  }
}

export function indexByName<S extends Service>(services: readonly S[]): Map<string, S> {
  const byName = new Map(services.map((service) => [service.name, service]));
  if (byName.size < services.length) throw new TypeError("two services have the same name: rename one");
  return byName;
}

function isEntity(value: unknown): value is EntityInput {
  return isObject(value) && typeof value.id === "string" && Array.isArray(value.turns) && value.turns.every(isObject);
}

function isEffect(value: unknown): value is EffectInput {
  return isObject(value) && [value.id, value.name, value.key].every((member) => typeof member === "string");
}
