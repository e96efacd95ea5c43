/** Writes traceparent and tracestate into `headers`, as OpenTelemetry's `propagation.inject` does. */
export type InjectTrace = (headers: Record<string, string>) => void;
export interface Trace {
    traceparent: string;
    tracestate?: string;
}
/** Leaves out invalid values, which must not fail a call. */
export declare function currentTrace(inject: InjectTrace | undefined): Trace | undefined;
/** A sampled call needs a request of its own, since a batch has only one trace. */
export declare function isSampled(trace: Trace | undefined): boolean;
