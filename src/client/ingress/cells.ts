/** Formats the table of ingress hosts for the CLI and both dashboards. */
import { joined } from "../../format/counting.ts";
import type { Counters } from "../../model/ingress/status.ts";
import { formatAge, formatLatency } from "../../format/duration.ts";
import type { Certificate, NameRow } from "./overview.ts";

export const counterTitles = ["Requests", "4xx", "Errors", "Mean", "Longest", "Abandoned"] as const;

export function formatTarget({ kind, deployment, port, redirectTo, takenBy }: NameRow): string {
  if (takenBy !== undefined) return `nowhere (${deployment}): ${takenBy} has it`;
  if (kind === "closed") return `nowhere (${deployment}): invalid`;
  return redirectTo === undefined ? `${deployment}:${port}` : `${redirectTo} (${deployment})`;
}

export function formatReady({ replicas, takenBy, machines }: NameRow): string {
  if (replicas === undefined || takenBy !== undefined) return "";
  const ready = withDown(
    `${replicas.ready}/${replicas.desired}`,
    Math.max(0, ...machines.map(({ down = 0 }) => down)),
  );
  return machines.some(({ verifierFault }) => verifierFault) ? `${ready}, no verifier` : ready;
}

export function withDown(ready: string, down = 0): string {
  return down === 0 ? ready : `${ready} (${down} down)`;
}

/** Formats a UTC date, such as `2027-03-26`. */
export function formatDay(atMs: number): string {
  return new Date(atMs).toISOString().slice(0, "YYYY-MM-DD".length);
}

export function formatCertificate(
  { kind, certificate }: { readonly kind: NameRow["kind"]; readonly certificate?: Certificate },
  nowMs: number,
): string {
  if (kind === "tls") return "served by the replica";
  if (certificate === undefined) return "";
  const { served, missingOn } = certificate;
  if (served === undefined) return "waiting for certificate";
  const { notAfterMs, isOwn } = served;
  const end =
    notAfterMs <= nowMs
      ? `expired ${formatDay(notAfterMs)}`
      : `until ${formatDay(notAfterMs)} (${formatAge(notAfterMs - nowMs)})`;
  return [end, ...(isOwn ? ["your own"] : []), ...(missingOn ? [`not on ${joined(missingOn)}`] : [])].join(
    ", ",
  );
}

/** Returns one cell for each of `counterTitles`. Cells with unknown values are empty. */
export function formatCounters(counters: Counters | undefined): readonly string[] {
  if (counters === undefined) return counterTitles.map(() => "");
  const { requests, clientErrors, errors, abandoned, meanMs, longestMs } = counters;
  // HAProxy records no time for a request that was abandoned before its response began.
  const isUnmeasured = longestMs === 0 && requests <= (abandoned ?? 0);
  const time = (ms: number): string => (isUnmeasured ? "" : formatLatency(ms));
  return [`${requests}`, `${clientErrors}`, `${errors}`, time(meanMs), time(longestMs), `${abandoned ?? ""}`];
}

/**
 * Builds the table. Columns without any data are omitted, so that a user with the viewer role, who cannot
 * read them, does not get columns of dashes.
 */
export function namesTable(names: readonly NameRow[], nowMs: number) {
  const hasCertificates = names.some(({ certificate }) => certificate !== undefined);
  const hasCounters = names.some(({ counters }) => counters !== undefined);
  return {
    titles: ["Name", "Leads to", "Ready", ...(hasCertificates ? ["Certificate"] : [])],
    figureTitles: hasCounters ? counterTitles : [],
    rows: names.map((row) => ({
      row,
      words: [
        row.name,
        formatTarget(row),
        formatReady(row),
        ...(hasCertificates ? [formatCertificate(row, nowMs)] : []),
      ],
      figures: hasCounters ? formatCounters(row.counters) : [],
    })),
  };
}
