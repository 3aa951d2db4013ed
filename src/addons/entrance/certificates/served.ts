/** Which certificate answers for a name, and what is to be said of it. */
import type { CertificateObstacle, CertificateStatus, StoreFault } from "../../../model/entrance/status.ts";
import type { Certified } from "./challenges.ts";
import type { Stored } from "./stored.ts";

export interface Pair {
  /** The key and then the chain, without empty lines. */
  readonly pem: string;
  readonly source: "own" | "ordered";
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

export interface Note extends CertificateObstacle {
  /** The obstacle has lasted, and is no normal part of an order. */
  readonly isProblem?: boolean;
}

export interface Served {
  /** Absent until the first holder of the lock has made the account's key. */
  readonly thumbprint?: string;
  /** By the name that each is for, which may begin with `*.`. A certificate may have more names: serve it for this one alone. */
  readonly pairs: ReadonlyMap<string, Pair>;
  readonly certified: Certified;
  /** By name: why it has no certificate yet, or is not renewed. */
  readonly notes: ReadonlyMap<string, Note>;
  /** What keeps all certificates from being ordered and renewed, with the command that helps. */
  readonly fault?: StoreFault;
}

export const nothingServed: Served = {
  pairs: new Map(),
  certified: { uploaded: [], current: [] },
  notes: new Map(),
};
export const dayMs = 86_400_000;
/** So long before its end, a certificate that nothing renews is spoken of. */
export const ownWarningMs = 21 * dayMs;

/** The name itself, and the wildcard that covers it. */
export function namesCovering(host: string): readonly string[] {
  return [host, host.replace(/^[^.]+\./, "*.")];
}

/** Renewal is due with a quarter of the lifetime left at the latest, so with a sixth it is long overdue. */
export function isOverdue(
  { notBeforeMs, notAfterMs }: Pick<Pair, "notBeforeMs" | "notAfterMs">,
  nowMs: number,
): boolean {
  return notAfterMs - nowMs < (notAfterMs - notBeforeMs) / 6;
}

/** A proxy prefers an exact name to a wildcard, so a certificate that a wildcard has superseded is left out. */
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

/** For `FeederStatus.certificates`. */
export function certificateStatus(served: Served, host: string, nowMs: number): CertificateStatus {
  const pair = pairFor(served, host);
  const obstacle = pair?.source === "own" ? comingEnd(served, host, pair, nowMs) : served.notes.get(host);
  const status = { host, ...(obstacle === undefined ? {} : { obstacle }) };
  if (pair === undefined) return status;
  const { source, notBeforeMs, notAfterMs } = pair;
  return { ...status, served: { notBeforeMs, notAfterMs, isOwn: source === "own" } };
}

function comingEnd({ pairs }: Served, host: string, { notAfterMs }: Pair, nowMs: number) {
  if (notAfterMs - nowMs > ownWarningMs) return undefined;
  const command = ownCommand(namesCovering(host).find((name) => pairs.has(name)) ?? host);
  return {
    message: `your own certificate ${notAfterMs <= nowMs ? "has ended" : "ends"} on ${timeWords(notAfterMs)}, and nothing renews it`,
    next: `give a new one with ${command} < FILE, or have one ordered with ${command} --remove`,
  };
}

export function ownCommand(host: string): string {
  return `muster entrance certificate ${host.startsWith("*") ? `'${host}'` : host}`;
}

/** `2027-01-31 14:05 UTC`. */
export function timeWords(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 16).replace("T", " ")} UTC`;
}
