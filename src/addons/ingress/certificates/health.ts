/** The problems and gauges that each ingress replica reports about the certificates that it serves. */
import type { Site } from "../../../model/ingress/site.ts";
import type { ProgramProblem } from "../../../model/problems/reported-problems.ts";
import type { Gauge } from "../../../model/usage/program-gauge.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { hostsNeedingCertificates } from "./challenges.ts";
import { whyUnissuable } from "./decide.ts";
import { problemAfterMs } from "./notes.ts";
import type { Settings } from "./parameters.ts";
import {
  isOverdue,
  namesCovering,
  certificateCommand,
  expiryWarningMs,
  type Pair,
  type Served,
} from "./served.ts";
import { formatUtcTime } from "../../../client/ingress/pem.ts";

export class CertificateHealth {
  readonly #settings: Settings;
  #storeFailsSinceMs: number | undefined;

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  /**
   * Returns the certificate problems of `sites`, the sites that the ingress serves. Messages contain no
   * relative times, so they change only when the cause changes.
   */
  problems(served: Served, sites: readonly Site[], nowMs: number): readonly ProgramProblem[] {
    const { fault } = served;
    this.#storeFailsSinceMs = fault === undefined ? undefined : (this.#storeFailsSinceMs ?? nowMs);
    const hasFailedLong = nowMs - (this.#storeFailsSinceMs ?? nowMs) >= problemAfterMs;
    const httpsOnly = new Set(
      sites.flatMap((site) => ("redirect" in site && site.redirect ? site.host : [])),
    );
    const abilities = {
      isPublic: this.#settings.authorityCa === undefined,
      hasHook: this.#settings.hook !== undefined,
    };
    const ofHosts = [...hostsNeedingCertificates(sites)].toSorted().flatMap((host) => {
      // A name such as nas.local with `redirect: false` is meant for plain HTTP.
      const isPlain = !httpsOnly.has(host) && whyUnissuable(host, abilities) !== undefined;
      return isPlain && servedFor(served, host) === undefined ? [] : (problemOf(served, host, nowMs) ?? []);
    });
    const ofStore =
      fault !== undefined && hasFailedLong ? [{ id: "certificate-store", ...textsOf(fault) }] : [];
    // All subdomains of a wildcard report the same problem, so duplicates are removed.
    return [...ofStore, ...new Map(ofHosts.map((problem) => [problem.id, problem])).values()];
  }
}

const textsOf = ({ message, next }: Pick<ProgramProblem, "message" | "next">) => ({
  message,
  ...omitUndefined({ next }),
});

/**
 * Returns the certificate that the ingress serves for the host. `name` is the host or wildcard under which
 * the certificate is stored.
 */
function servedFor({ pairs }: Served, host: string): (Pair & { readonly name: string }) | undefined {
  return namesCovering(host).flatMap((name) => {
    const pair = pairs.get(name);
    return pair === undefined ? [] : { ...pair, name };
  })[0];
}

function problemOf(served: Served, host: string, nowMs: number): ProgramProblem | undefined {
  const pair = servedFor(served, host);
  const noted = served.notes.get(host);
  const note = noted?.isProblem === true && pair?.source !== "own" ? noted : undefined;
  const retry = `fix the cause, then try again with ${certificateCommand(host)} --renew`;
  if (pair === undefined)
    return (
      note && {
        id: `certificate:${host}`,
        message: `${host} has no certificate: ${note.message}`,
        next: note.next ?? retry,
      }
    );
  const { name, notAfterMs } = pair;
  const expiry = `${notAfterMs <= nowMs ? "expired" : "expires"} on ${formatUtcTime(notAfterMs)}`;
  if (note !== undefined)
    return {
      id: `certificate:${host}`,
      message: `the certificate of ${host} ${expiry}, and cannot be renewed: ${note.message}`,
      next: note.next ?? retry,
    };
  const id = `certificate:${name}`;
  if (pair.source === "own")
    return notAfterMs - nowMs > expiryWarningMs
      ? undefined
      : {
          id,
          message: `the uploaded certificate of ${name} ${expiry}`,
          next: `upload a new one with ${certificateCommand(name)} < FILE, or switch to ACME with ${certificateCommand(name)} --remove`,
        };
  // Skip the generic "has not been renewed" problem if a more detailed one is already reported for the
  // certificate's own name, such as a wildcard.
  if (!isOverdue(pair, nowMs) || served.notes.get(name)?.isProblem === true) return undefined;
  return {
    id,
    message: `the certificate of ${name} ${expiry}, and has not been renewed`,
    next: "muster logs muster/entrance shows each attempt",
  };
}

/** Returns gauges for the `notBefore` and `notAfter` times of each certificate in use. */
export function certificateGauges(served: Served, sites: readonly Site[]): readonly Gauge[] {
  const used = [...hostsNeedingCertificates(sites)].flatMap((host) => servedFor(served, host) ?? []);
  return [...new Map(used.map((pair) => [pair.name, pair])).values()].flatMap((pair) => {
    const labels = { host: pair.name, source: pair.source === "own" ? "uploaded" : pair.source };
    return [
      { name: "certificate_expiry_timestamp_seconds", labels, value: pair.notAfterMs / 1_000 },
      { name: "certificate_start_timestamp_seconds", labels, value: pair.notBeforeMs / 1_000 },
    ];
  });
}
