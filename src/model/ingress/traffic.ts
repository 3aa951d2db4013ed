/**
 * The requests that reach a deployment through the ingress. Each ingress machine reports them to the
 * deployment's leader, which sums them. docs/internals/protocols/traffic.md has the rules.
 */
import type { DeploymentName } from "../ids.ts";

export interface RequestCounts {
  readonly requests: number;
  /** The requests that got a status of 500 or higher, or no response. */
  readonly errors: number;
}

export function sumOf(all: readonly RequestCounts[]): RequestCounts {
  return {
    requests: all.reduce((sum, one) => sum + one.requests, 0),
    errors: all.reduce((sum, one) => sum + one.errors, 0),
  };
}

/** One machine's requests to one deployment since its previous report. Without requests, nothing is reported. */
export interface TrafficReport extends RequestCounts {
  /** The part of the totals that went to each replica, by the `instance` of its route. */
  readonly replicas: readonly (RequestCounts & { readonly instance: string })[];
  /** The times until a response began, for a random sample of at most `latencySamplesMax` requests. */
  readonly latenciesMs: readonly number[];
}

export type AddressedTrafficReport = TrafficReport & { readonly deployment: DeploymentName };

export const trafficReportMs = 2_000;
export const latencySamplesMax = 32;

/** A deployment's requests on all ingress machines, over the last minute. */
export interface Traffic {
  readonly requestsPerSecond: number;
  readonly errorsPerSecond: number;
  readonly medianMs?: number;
  readonly p95Ms?: number;
}
