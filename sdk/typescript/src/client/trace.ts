// The W3C trace context of a call.

/** Writes traceparent and tracestate into `headers`, as OpenTelemetry's `propagation.inject` does. */
export type InjectTrace = (headers: Record<string, string>) => void;

export interface Trace {
  traceparent: string;
  tracestate?: string;
}

const TRACEPARENT = /^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}(-[!-~]{0,200})?$/;
const TRACESTATE = /^[ -~]{1,512}$/;

/** Leaves out invalid values, which must not fail a call. */
export function currentTrace(inject: InjectTrace | undefined): Trace | undefined {
  if (!inject) return undefined;
  const headers: Record<string, string> = {};
  inject(headers);
  const { traceparent = "", tracestate = "" } = headers;
  if (!TRACEPARENT.test(traceparent)) return undefined;
  return TRACESTATE.test(tracestate) ? { traceparent, tracestate } : { traceparent };
}

/** A sampled call needs a request of its own, since a batch has only one trace. */
export function isSampled(trace: Trace | undefined): boolean {
  return trace !== undefined && "13579bdf".includes(trace.traceparent.charAt(54));
}
