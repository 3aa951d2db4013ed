/** Turns readings of HAProxy's counters into each deployment's `TrafficReport`. */
import type { DeploymentName } from "../../model/ids.ts";
import {
  latencySamplesMax,
  type AddressedTrafficReport,
  type RequestCounts,
} from "../../model/ingress/traffic.ts";
import { digest, type Backend } from "./desired-state.ts";
import { totalsRow, type ServerState } from "./haproxy/master.ts";
import { placeholderServer } from "./haproxy/waiting.ts";

/** The requests of one row of the statistics. Without `instance`, the proxy itself has responded. */
interface Tally extends RequestCounts {
  readonly deployment: DeploymentName;
  readonly path: string;
  readonly instance?: string;
}

const pathOf = ({ backend, name }: ServerState): string => `${backend}/${name}`;
const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);
const totalOf = (all: readonly RequestCounts[]): RequestCounts => ({
  requests: sum(all.map(({ requests }) => requests)),
  errors: sum(all.map(({ errors }) => errors)),
});

export class TrafficCounter {
  #worker: number | undefined;
  #before = new Map<string, ServerState["counts"]>();
  #sites: ReadonlyMap<Backend, string> = new Map();
  readonly #tallies = new Map<string, Tally>();

  /**
   * Counts the requests since the previous reading. `sites` has the worker's backend of each site from now on, so
   * the first reading counts nothing, and a spare backend's requests stay with its former site.
   */
  record(worker: number, rows: readonly ServerState[], sites: ReadonlyMap<Backend, string>): void {
    if (worker !== this.#worker) this.#before.clear();
    const byBackend = Map.groupBy(rows, ({ backend }) => backend);
    for (const [site, backend] of this.#sites)
      if (site.site.kind === "web" && site.members.length > 0)
        this.#count(site, byBackend.get(backend) ?? []);
    [this.#worker, this.#sites] = [worker, sites];
    this.#before = new Map(rows.map((row) => [pathOf(row), row.counts]));
  }

  /** Returns the reports of the deployments that had requests since the previous call. */
  async take(
    latencies: () => Promise<ReadonlyMap<string, readonly number[]>>,
  ): Promise<readonly AddressedTrafficReport[]> {
    const byDeployment = Map.groupBy(this.#tallies.values(), ({ deployment }) => deployment);
    this.#tallies.clear();
    const samples = byDeployment.size === 0 ? undefined : await latencies().catch(() => undefined);
    return [...byDeployment].map(([deployment, tallies]) => ({
      deployment,
      ...totalOf(tallies),
      replicas: [...Map.groupBy(tallies, ({ instance }) => instance)].flatMap(([instance, own]) =>
        instance === undefined ? [] : { instance, ...totalOf(own) },
      ),
      latenciesMs: resample(
        tallies.flatMap(({ path, requests }) =>
          (samples?.get(path) ?? []).map((ms, _, all) => ({ ms, weight: requests / all.length })),
        ),
      ),
    }));
  }

  #count({ deployment, members }: Backend, rows: readonly ServerState[]): void {
    const growth = (row: ServerState, counter: "responses" | "errors" | "unanswered"): number =>
      Math.max(0, (row.counts?.[counter] ?? 0) - (this.#before.get(pathOf(row))?.[counter] ?? 0));
    const totals = rows.find(({ name }) => name === totalsRow);
    if (totals === undefined) return;
    const servers = rows.filter((row) => row !== totals && row.name !== placeholderServer.name);
    let proxyErrors = Math.max(
      0,
      growth(totals, "errors") - sum(servers.map((row) => growth(row, "errors"))),
    );
    for (const row of servers) {
      // HAProxy also counts a reset WebSocket and some clients that leave. Unlike an unanswered request, neither
      // gets a 5xx status from the proxy.
      const unanswered = Math.min(growth(row, "unanswered"), proxyErrors);
      proxyErrors -= unanswered;
      const [requests, errors] = [growth(row, "responses") + unanswered, growth(row, "errors") + unanswered];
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
    this.#tallies.set(key, earlier ? { ...tally, ...totalOf([earlier, tally]) } : tally);
  }
}

/** Draws samples in proportion to their weights (systematic resampling), because sites differ in their sampling rates. */
function resample(samples: readonly { readonly ms: number; readonly weight: number }[]): readonly number[] {
  const count = Math.min(samples.length, latencySamplesMax);
  const step = sum(samples.map(({ weight }) => weight)) / count;
  const drawn: number[] = [];
  let ahead = Math.random() * step;
  for (const { ms, weight } of samples)
    for (ahead -= weight; ahead < 0 && drawn.length < count; ahead += step) drawn.push(ms);
  return drawn;
}
