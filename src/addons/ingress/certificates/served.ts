/** Selects the certificate to serve for each host, and describes its status. */
import type { CertificateObstacle, CertificateStatus, StoreFault } from "../../../model/ingress/status.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { formatUtcTime } from "../../../client/ingress/pem.ts";
import type { Stored } from "./stored.ts";

export interface Pair {
  /** The key followed by the chain, without empty lines. */
  readonly pem: string;
  readonly source: "own" | "ordered" | "declared";
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

export interface Note extends CertificateObstacle {
  /**
   * Set if the failure has lasted long enough to be reported as a problem. Never set for a normal wait during
   * an order.
   */
  readonly isProblem?: boolean;
}

/** Host names, including wildcards, that already have a certificate. */
export interface Certified {
  readonly uploaded: readonly string[];
  /** Hosts whose certificate is from the configured CA and is not yet due for renewal. */
  readonly current: readonly string[];
}

export interface Served {
  /** The ACME account thumbprint. Absent until an ingress controller has created the account key. */
  readonly thumbprint?: string;
  /**
   * Certificates by host, which may begin with `*.`. A certificate may list more names, but must be served
   * only for the host that is its key in this map.
   */
  readonly pairs: ReadonlyMap<string, Pair>;
  readonly certified: Certified;
  /** The reason, by host, why a certificate has not been issued or renewed. */
  readonly notes: ReadonlyMap<string, Note>;
  /** Set if the ingress's store is unavailable, which blocks all orders and renewals. */
  readonly fault?: StoreFault;
}

export const nothingServed: Served = {
  pairs: new Map(),
  certified: { uploaded: [], current: [] },
  notes: new Map(),
};
export const dayMs = 86_400_000;
/** How long before its expiry an uploaded certificate triggers a warning. */
export const expiryWarningMs = 21 * dayMs;

/** Returns the host and the wildcard that covers it. */
export function namesCovering(host: string): readonly string[] {
  return [host, host.replace(/^[^.]+\./, "*.")];
}

/**
 * Returns whether less than a sixth of the certificate's lifetime is left. Renewal starts while at least a
 * quarter is left, so an overdue certificate has been failing to renew for some time.
 */
export function isOverdue(
  { notBeforeMs, notAfterMs }: Pick<Pair, "notBeforeMs" | "notAfterMs">,
  nowMs: number,
): boolean {
  return notAfterMs - nowMs < (notAfterMs - notBeforeMs) / 6;
}

/**
 * Returns the certificates to serve, by host. An ACME certificate is omitted if an uploaded certificate
 * covers its host, or if it is no longer renewed because a wildcard covers its host. HAProxy would otherwise
 * prefer the omitted certificate to a wildcard certificate.
 */
export function pairsOf(
  own: readonly Stored["own"][],
  ordered: readonly Stored["ordered"][],
): Served["pairs"] {
  const owned = new Set(own.map(({ host }) => host));
  const renewed = new Set(ordered.flatMap((one) => (one.unwantedSinceMs === undefined ? one.host : [])));
  const entry = (
    source: Pair["source"],
    { host, pem, notBeforeMs, notAfterMs }: Stored["own"],
  ): [string, Pair] => [host, { pem, source, notBeforeMs, notAfterMs }];
  return new Map([
    ...own.map((one) => entry("own", one)),
    ...ordered
      .filter(({ host }) => !namesCovering(host).some((name) => owned.has(name)))
      .filter(({ host }) => renewed.has(host) || !namesCovering(host).some((name) => renewed.has(name)))
      .map((one) => entry("ordered", one)),
  ]);
}

export function pairFor({ pairs }: Served, host: string): Pair | undefined {
  return namesCovering(host).flatMap((name) => pairs.get(name) ?? [])[0];
}

/** Returns the host's entry for `IngressControllerStatus.certificates`. */
export function certificateStatus(served: Served, host: string, nowMs: number): CertificateStatus {
  const pair = pairFor(served, host);
  const obstacle = pair?.source === "own" ? expiryWarning(served, host, pair, nowMs) : served.notes.get(host);
  const status = { host, ...omitUndefined({ obstacle }) };
  if (pair === undefined) return status;
  const { source, notBeforeMs, notAfterMs } = pair;
  return { ...status, served: { notBeforeMs, notAfterMs, isOwn: source !== "ordered" } };
}

function expiryWarning({ pairs }: Served, host: string, { notAfterMs }: Pair, nowMs: number) {
  if (notAfterMs - nowMs > expiryWarningMs) return undefined;
  const command = certificateCommand(namesCovering(host).find((name) => pairs.has(name)) ?? host);
  return {
    message: `the uploaded certificate ${notAfterMs <= nowMs ? "expired" : "expires"} on ${formatUtcTime(notAfterMs)}, and is not renewed automatically`,
    next: `upload a new one with ${command} < FILE, or switch to ACME with ${command} --remove`,
  };
}

export function certificateCommand(host: string): string {
  return `muster ingress certificate ${host.startsWith("*") ? `'${host}'` : host}`;
}
