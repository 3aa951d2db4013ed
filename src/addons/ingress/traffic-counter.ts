/** Turns readings of HAProxy's counters into each deployment's `TrafficReport`. */
import type { DeploymentName } from "../../model/ids.ts";
import {
  latencySamplesMax,
  sumOf,
  type AddressedTrafficReport,
  type RequestCounts,
} from "../../model/ingress/traffic.ts";
import { digest, type Backend } from "./desired-state.ts";
import type { Latencies } from "./haproxy/latency.ts";
import { totalsRow, type ResponseCounter, type ServerState } from "./haproxy/master.ts";
import { placeholderServer } from "./haproxy/waiting.ts";

/** The requests of one row of the statistics. Without `instance`, the proxy itself has responded. */
interface Tally extends RequestCounts {
  readonly deployment: DeploymentName;
  readonly path: string;
  readonly instance?: string;
}

const pathOf = ({ backend, name }: ServerState): string => `${backend}/${name}`;
const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);

export class TrafficCounter {
  #worker: number | undefined;
  #before = new Map<string, ServerState["responses"]>();
  #sites: ReadonlyMap<Backend, string> = new Map();
  readonly #tallies = new Map<string, Tally>();

  /**
   * Counts the requests since the previous reading. `sites` has the worker's backend of each site from now on, so
   * the first reading counts nothing, and a spare backend's requests stay with its former site.
   */
  record(worker: number, rows: readonly ServerState[], sites: ReadonlyMap<Backend, string>): void {
    if (worker !== this.#worker) this.#before.clear();
    const byBackend = Map.groupBy(rows, ({ backend }) => backend);
    for (const [site, backend] of this.#sites) this.#count(site, byBackend.get(backend) ?? []);
    [this.#worker, this.#sites] = [worker, sites];
    this.#before = new Map(rows.map((row) => [pathOf(row), row.responses]));
  }

  /** Returns the reports of the deployments that had requests since the previous call. */
  async take(latencies: () => Promise<Latencies>): Promise<readonly AddressedTrafficReport[]> {
    const byDeployment = Map.groupBy(this.#tallies.values(), ({ deployment }) => deployment);
    this.#tallies.clear();
    const samples = byDeployment.size === 0 ? undefined : await latencies().catch(() => undefined);
    return [...byDeployment].map(([deployment, tallies]) => ({
      deployment,
      ...sumOf(tallies),
      replicas: [...Map.groupBy(tallies, ({ instance }) => instance)].flatMap(([instance, own]) =>
        instance === undefined ? [] : { instance, ...sumOf(own) },
      ),
      latenciesMs: drawSamples(tallies, samples),
    }));
  }

  #count({ deployment, members, site }: Backend, rows: readonly ServerState[]): void {
    const growth = (row: ServerState, ...counters: readonly ResponseCounter[]): number => {
      const [now, before] = [row.responses, this.#before.get(pathOf(row))];
      return Math.max(0, sum(counters.map((one) => (now?.[one] ?? 0) - (before?.[one] ?? 0))));
    };
    const totals = rows.find(({ name }) => name === totalsRow);
    // A verifier's backend has no members.
    if (totals === undefined || site.kind !== "web" || members.length === 0) return;
    const servers = rows.filter((row) => row !== totals && row.name !== placeholderServer.name);
    const replicaErrors = sum(servers.map((row) => growth(row, "errors")));
    let proxyErrors = Math.max(0, growth(totals, "errors") - replicaErrors);
    let failuresLeft = sum(servers.map((row) => growth(row, "failed", "unconnected")));
    for (const row of servers) {
      // A server's failures include reset WebSockets, and HAProxy 3.4 counts a closed connection twice. The failures
      // therefore only divide the proxy's 5xx responses among the servers.
      const failures = growth(row, "failed", "unconnected");
      const unanswered = failures && Math.round(failures * Math.min(1, proxyErrors / failuresLeft));
      [proxyErrors, failuresLeft] = [proxyErrors - unanswered, failuresLeft - failures];
      const requests = growth(row, "valid", "interim") + unanswered;
      const errors = growth(row, "errors") + unanswered;
      const [key, instance = ""] = row.name.split("_");
      const member = requests === 0 ? undefined : members.find((one) => digest(one.deployment) === key);
      if (member) this.#add({ deployment: member.deployment, path: pathOf(row), instance, requests, errors });
    }
    if (proxyErrors > 0)
      this.#add({ deployment, path: pathOf(totals), requests: proxyErrors, errors: proxyErrors });
  }

  #add(tally: Tally): void {
    const key = `${tally.deployment} ${tally.path}`;
    const earlier = this.#tallies.get(key);
    this.#tallies.set(key, earlier ? { ...tally, ...sumOf([earlier, tally]) } : tally);
  }
}

/** Each server contributes in proportion to its requests, because sites differ in their sampling rates. */
function drawSamples(tallies: readonly Tally[], samples: Latencies | undefined): readonly number[] {
  const share = Math.min(1, latencySamplesMax / sumOf(tallies).requests);
  let owed = Math.random();
  return tallies.flatMap(({ path, requests }) => {
    const own = samples?.get(path) ?? [];
    owed = (owed % 1) + requests * share;
    return Array.from({ length: Math.floor(owed) }).flatMap((_, index) => own[index % own.length] ?? []);
  });
}
