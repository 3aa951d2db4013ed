/** The proxy's problems that the ingress reports to its agent, so that `muster ps`, the alerts and notify show them. */
import type { ProgramProblem } from "../../client/problem-reporter.ts";
import { placeOfSite } from "../../model/entrance/site.ts";
import { entranceName } from "../../model/entrance/status.ts";
import type { SiteHealth } from "./backend-health.ts";
import type { Driver } from "./haproxy/driver.ts";

/** A replica that is busy or starting fails its checks for a few seconds. */
export const failingMs = 10_000;

interface Failure {
  readonly sinceMs: number;
  /** Set once the failure is reported, and then kept, so that the report's text does not change. */
  readonly reason: string | undefined;
}

export class ProxyProblems {
  /** By the id of the problem: the sites whose ready replicas all fail their checks. */
  #failures = new Map<string, Failure>();

  /** Returns the current problems. Call it regularly, because it measures for how long a site has failed. */
  update(
    sites: readonly SiteHealth[],
    driver: Pick<Driver, "fault" | "hasRefused">,
    nowMs: number,
  ): readonly ProgramProblem[] {
    const next = `muster logs ${entranceName} -c proxy shows the reason`;
    const reload = {
      id: "reload",
      message: "HAProxy refuses the newest configuration, and serves the previous one",
      next,
    };
    const refused = sites
      .filter(({ backend }) => driver.hasRefused(backend.name))
      .map(({ backend }) => ({
        id: `refused:${placeOfSite(backend.site)}`,
        message: `HAProxy refuses the options of ${nameOf(backend)}, a host of ${backend.deployment}`,
        next,
      }));
    return [
      ...(driver.fault?.kind === "reload" ? [reload] : []),
      ...refused,
      ...this.#unreachable(sites, nowMs),
    ];
  }

  #unreachable(sites: readonly SiteHealth[], nowMs: number): readonly ProgramProblem[] {
    const before = this.#failures;
    this.#failures = new Map();
    return sites.flatMap(({ backend, replicas }): ProgramProblem[] => {
      const { site, deployment } = backend;
      // A site without ready replicas is a problem of its deployment.
      if (!("port" in site) || replicas.length === 0) return [];
      const id = `backends:${placeOfSite(site)}`;
      const known = before.get(id);
      // A reload forgets the checks, so only a check that passes ends a failure.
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
          message: `the proxy reaches no replica of ${deployment} for ${nameOf(backend)}: ${reason}`,
          next: `check the host's protocol, and that the program listens on port ${site.port} of all addresses; muster entrance ${host} shows each replica`,
        },
      ];
    });
  }
}

const nameOf = ({ site }: SiteHealth["backend"]): string => placeOfSite(site).replace(/\/$/, "");
