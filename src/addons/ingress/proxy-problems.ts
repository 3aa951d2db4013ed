/**
 * The HAProxy problems that the ingress reports to its agent, for display in `muster ps`, the alerts and the
 * notify add-on.
 */
import type { ProgramProblem } from "../../client/problem-reporter.ts";
import { placeOfSite } from "../../model/ingress/site.ts";
import { ingressName, verifierProblemPrefix } from "../../model/ingress/status.ts";
import type { SiteHealth } from "./backend-health.ts";
import type { Driver } from "./haproxy/driver.ts";

/**
 * How long HAProxy's health checks must fail before a problem is reported. A busy or starting replica can
 * fail them for a few seconds.
 */
export const failingMs = 10_000;

interface Failure {
  readonly sinceMs: number;
  /**
   * The reason for the failed checks. Set when the problem is first reported and then left unchanged, so that
   * the message is stable.
   */
  readonly reason: string | undefined;
}

export class ProxyProblems {
  /** The sites whose ready replicas all fail their checks, by problem ID. */
  #failures = new Map<string, Failure>();
  /** Since when each verifier has been unusable, by problem ID. */
  #unverifiedSince = new Map<string, number>();

  /**
   * Returns the current problems. Must be called regularly, because it tracks how long each site has been
   * failing.
   */
  update(
    sites: readonly SiteHealth[],
    driver: Pick<Driver, "fault" | "hasRefused">,
    nowMs: number,
  ): readonly ProgramProblem[] {
    const next = `muster logs ${ingressName} -c proxy shows the reason`;
    const reload = {
      id: "reload",
      message: "HAProxy rejected the newest configuration and still serves the previous one",
      next,
    };
    const refused = sites
      .filter(({ backend }) => driver.hasRefused(backend.name))
      .map(({ backend }) => ({
        id: `refused:${placeOfSite(backend.site)}`,
        message: `HAProxy rejected the options of the host ${nameOf(backend)} in the deployment ${backend.deployment}`,
        next,
      }));
    return [
      ...(driver.fault?.kind === "reload" ? [reload] : []),
      ...refused,
      ...this.#unreachable(sites, nowMs),
      ...this.#unverified(sites, nowMs),
    ];
  }

  /** Returns one problem for each deployment and verifier, however many sites they have in common. */
  #unverified(sites: readonly SiteHealth[], nowMs: number): readonly ProgramProblem[] {
    const before = this.#unverifiedSince;
    this.#unverifiedSince = new Map();
    return sites.flatMap(({ backend, verifierFault }): ProgramProblem[] => {
      // The deployment's own status reports a route that names no verifier.
      if (backend.verifier === undefined) return [];
      const id = verifierProblemPrefix(backend.deployment) + backend.verifier.backend.poolGroup;
      if (verifierFault === undefined || this.#unverifiedSince.has(id)) return [];
      const sinceMs = before.get(id) ?? nowMs;
      this.#unverifiedSince.set(id, sinceMs);
      // The deployment's editors must not learn which deployments another namespace has.
      const unusable = `the verifier ${backend.verifier.verifier} is missing, not routed, or does not allow the deployment`;
      const cause = backend.verifier.access === "allowed" ? verifierFault.message : unusable;
      const message = `requests to ${nameOf(backend)} fail: ${cause}`;
      return nowMs - sinceMs < failingMs ? [] : [{ id, message, next: verifierFault.next }];
    });
  }

  #unreachable(sites: readonly SiteHealth[], nowMs: number): readonly ProgramProblem[] {
    const before = this.#failures;
    this.#failures = new Map();
    return sites.flatMap(({ backend, replicas }): ProgramProblem[] => {
      const { site, deployment } = backend;
      // Skip a site without ready replicas, because the deployment's own status already reports that.
      if (!("port" in site) || replicas.length === 0) return [];
      const id = `backends:${placeOfSite(site)}${site.backends === undefined ? "" : `:${deployment}`}`;
      const known = before.get(id);
      // A reload resets the check results, so only a passing check clears a failure.
      if (!replicas.every(({ state }) => (known === undefined ? state === "down" : state !== "up")))
        return [];
      const sinceMs = known?.sinceMs ?? nowMs;
      const latest = replicas.find(({ state }) => state === "down")?.reason;
      const reason = known?.reason ?? (nowMs - sinceMs >= failingMs ? latest : undefined);
      this.#failures.set(id, { sinceMs, reason });
      if (reason === undefined) return [];
      const host = site.host.startsWith("*") ? `'${site.host}'` : site.host;
      return [
        {
          id,
          message: `HAProxy cannot reach any replica of ${deployment} for ${nameOf(backend)}: ${reason}`,
          next: `check that the protocol configured for ${host} is the one that the application serves, and that the application listens on port ${site.port} on all addresses; muster ingress ${host} shows each replica`,
        },
      ];
    });
  }
}

const nameOf = ({ site }: SiteHealth["backend"]): string => placeOfSite(site).replace(/\/$/, "");
