/**
 * The ingress controller, which runs next to each proxy. Routes, certificates, the store and the proxy each
 * have their own loop, so that none blocks another.
 */
import { sleep } from "../../client/sleep.ts";
import { watchFleet } from "../../client/watch-fleet.ts";
import type { Site } from "../../model/entrance/site.ts";
import type { IngressControllerStatus, NameStatus } from "../../model/entrance/status.ts";
import { errorMessage } from "../../model/error-message.ts";
import { ProblemError } from "../../model/problem.ts";
import type { Running } from "../shipped.ts";
import { backendFields, healthOf, type SiteHealth } from "./backend-health.ts";
import { hostsNeedingCertificates } from "./certificates/challenges.ts";
import { followCertificates } from "./certificates/follow.ts";
import { CertificateHealth, certificateGauges } from "./certificates/health.ts";
import { keepCertificates } from "./certificates/keep.ts";
import { settingsOf } from "./certificates/parameters.ts";
import { certificateStatus, nothingServed, type Served } from "./certificates/served.ts";
import { readCounters } from "./counters.ts";
import { Driver } from "./haproxy/driver.ts";
import { proxySettingsOf } from "./haproxy/settings.ts";
import { Knowledge } from "./knowledge.ts";
import { listeningOf } from "./listening.ts";
import { OwnersStore, ownersText } from "../../client/entrance/owners-store.ts";
import { blockOf, has } from "../../model/entrance/owners.ts";
import { ProxyProblems } from "./proxy-problems.ts";
import { keepReporting, type Report } from "./reports.ts";
import { serveStatus } from "./status-port.ts";
import type { Wanted } from "./wanted.ts";

export interface Place {
  /** An in-memory directory that is shared with the proxy. */
  readonly directory: string;
  readonly statusPort?: number;
}

/** Reconcile intervals: `restMs` while the proxy is up to date, and `againMs` while a change is pending. */
const restMs = 2_000;
const againMs = 50;
/** How long a new replica waits for an unreadable store before it serves without it. */
const patienceMs = 20_000;
const rereadMs = 30_000;
/**
 * Shorter poll interval while a claim is blocked, because an operator may release or transfer its host in the
 * store.
 */
const blockedRereadMs = 900;

export async function feed(running: Running, place: Place): Promise<void> {
  const failed = new AbortController();
  const ingressController = new IngressController(
    { ...running, signal: AbortSignal.any([running.signal, failed.signal]) },
    place,
  );
  await ingressController.run().finally(() => failed.abort());
}

class IngressController {
  readonly #running: Running;
  readonly #place: Place;
  readonly #known: Knowledge;
  readonly #driver: Driver;
  readonly #store: OwnersStore;
  readonly #certificateHealth: CertificateHealth;
  readonly #proxyProblems = new ProxyProblems();
  #served: Served = nothingServed;
  #hasCertificates = false;
  #isOrdering = false;
  #wanted: Wanted | undefined;
  #isStale = true;
  /** The last event of the current watch stream, until it is acked with `took`. */
  #owed: { readonly n: number } | undefined;
  #breaks = 0;
  #wake = new AbortController();
  /** The last line logged for each subject, used to suppress repeats. */
  readonly #said = new Map<string, string | undefined>();

  constructor(running: Running, place: Place) {
    this.#running = running;
    this.#place = place;
    this.#known = new Knowledge(
      place.directory,
      listeningOf(running.values),
      proxySettingsOf(running.values),
    );
    this.#driver = new Driver(place.directory);
    this.#store = new OwnersStore(running.client.stores, running.self);
    this.#certificateHealth = new CertificateHealth(settingsOf(running.values));
  }

  async run(): Promise<void> {
    const { signal } = this.#running;
    const port = this.#place.statusPort;
    await serveStatus(() => this.#status(), { signal, ...(port === undefined ? {} : { port }) });
    await Promise.all([
      this.#followRoutes(),
      this.#keepOwners(),
      this.#drive(),
      keepReporting(this.#running, () => this.#report()),
      followCertificates(this.#running, (served) => {
        this.#served = served;
        if (this.#known.hearServed(served)) this.#hasCertificates = true;
        this.#changed();
      }),
      keepCertificates(this.#running, {
        wanted: () =>
          this.#known.isSynced && this.#store.owners !== undefined
            ? hostsNeedingCertificates(this.#sites())
            : undefined,
        onOrdering: (isOrdering) => void (this.#isOrdering = isOrdering),
      }),
    ]);
  }

  #changed(): void {
    this.#isStale = true;
    this.#wake.abort();
  }

  /**
   * Records each route event without applying it, so that a reload does not block the stream. `#drive`
   * applies and acks the events.
   */
  async #followRoutes(): Promise<void> {
    const { client, self, signal } = this.#running;
    const onBreak = (): void => {
      this.#owed = undefined;
      this.#breaks += 1;
    };
    const request = { kinds: ["route" as const], program: `${self.namespace}/${self.name}` };
    for await (const line of watchFleet(client, request, { signal, onBreak })) {
      if ("synced" in line) this.#known.hearSynced(line.unsure);
      else if ("route" in line) {
        this.#known.hearRoute(line.route, "is" in line ? line.is : undefined);
        this.#owed = { n: line.n };
      } else continue;
      this.#changed();
    }
  }

  async #drive(): Promise<void> {
    const { signal } = this.#running;
    const patientUntilMs = performance.now() + patienceMs;
    while (!signal.aborted) {
      this.#wake = new AbortController();
      const hasStore = this.#hasCertificates && this.#store.owners !== undefined;
      const isTold = this.#known.isSynced && (hasStore || performance.now() > patientUntilMs);
      let isInForce = false;
      if (isTold || this.#known.isInherited) {
        const [owed, breaks] = [this.#owed, this.#breaks];
        isInForce = await this.#driver.bring(this.#wantedNow());
        this.#sayOnce("proxy", this.#driver.fault?.message, "HAProxy accepts changes again");
        if (isInForce && owed !== undefined && breaks === this.#breaks) {
          if (this.#owed === owed) this.#owed = undefined;
          void this.#answer(owed.n, breaks);
        }
      }
      const pauseMs = isInForce ? restMs : this.#driver.fault === undefined ? againMs : 4 * againMs;
      await sleep(pauseMs, AbortSignal.any([signal, this.#wake.signal]));
    }
  }

  async #answer(n: number, breaks: number): Promise<void> {
    await this.#driver.drained();
    // A failed ack can be ignored. The stream then breaks too, and the agent does not wait for a disconnected
    // watcher.
    if (breaks === this.#breaks) await this.#running.client.took(n).catch(() => {});
  }

  #wantedNow(): Wanted {
    if (this.#isStale || this.#wanted === undefined) {
      this.#isStale = false;
      this.#known.settle(this.#store.owners, Date.now());
      this.#wanted = this.#known.wanted();
    }
    return this.#wanted;
  }

  /**
   * Keeps the host owners in sync with the store. Reads are infrequent: another controller's write matters
   * only if this one computes different owners, and then this one's write fails and triggers a read.
   */
  async #keepOwners(): Promise<void> {
    const { signal } = this.#running;
    const textOf = (owners = this.#known.owners) => ownersText(owners);
    for (let readMs = -Infinity; !signal.aborted; await sleep(500, signal)) {
      const [storedBefore, before] = [this.#store.owners, textOf()];
      try {
        const isBlocked = this.#known.claims.some((claim) => !has(this.#known.owners, claim));
        if (performance.now() >= readMs + (isBlocked ? blockedRereadMs : rereadMs)) {
          await this.#store.read();
          readMs = performance.now();
          if (this.#store.owners !== storedBefore) this.#changed();
        }
        if (!this.#known.isSynced) continue;
        const owners = this.#known.settle(this.#store.owners, Date.now());
        if (textOf(owners) !== before && this.#wanted !== undefined) this.#changed();
        if (textOf(owners) !== textOf(this.#store.owners)) await this.#store.write(owners);
        this.#sayOnce("store", undefined, "host owners are being saved to the store again");
      } catch (error) {
        readMs = -Infinity;
        if (signal.aborted || (error instanceof ProblemError && error.problem.code === "changed")) continue;
        this.#sayOnce(
          "store",
          `new hosts are served, but their owners cannot be saved: ${errorMessage(error)}`,
        );
        await sleep(2_000, signal);
      }
    }
  }

  #sayOnce(subject: string, fault: string | undefined, mended = ""): void {
    if (this.#said.get(subject) !== fault) this.#running.say(fault ?? mended);
    this.#said.set(subject, fault);
  }

  /** Returns the sites whose deployment owns the host. */
  #sites(): readonly Site[] {
    const { claims, owners } = this.#known;
    return claims.filter((claim) => has(owners, claim)).map(({ site }) => site);
  }

  /** Returns all problems of this replica, because each report replaces the previous one. */
  #report(): Report | undefined {
    if (!this.#known.isSynced || this.#served === nothingServed) return undefined;
    const sites = this.#sites();
    const refused = this.#refusedHosts().map((host) => ({
      id: `certificate:${host}`,
      message: `HAProxy rejected the newest certificate of ${host}`,
    }));
    return {
      problems: [
        ...this.#certificateHealth.problems(this.#served, sites, Date.now()),
        ...refused,
        ...this.#proxyProblems.update(this.#health(), this.#driver, performance.now()),
      ],
      gauges: certificateGauges(this.#served, sites),
    };
  }

  /** Returns the hosts whose newest certificate HAProxy does not load. */
  #refusedHosts(): readonly string[] {
    const { certificates = [] } = this.#wanted ?? {};
    return certificates.flatMap(({ file, host = [] }) => (this.#driver.hasRefused(file) ? host : []));
  }

  #health(): readonly SiteHealth[] {
    return healthOf(this.#wanted?.backends ?? [], this.#driver.homes, this.#driver.servers);
  }

  async #status(): Promise<IngressControllerStatus> {
    const counted = await readCounters(this.#driver.ask).catch(() => undefined);
    const { claims, owners, invalid } = this.#known;
    const { backends = [] } = this.#wanted ?? {};
    const bySite = new Map(this.#health().map((health) => [health.backend.site, health]));
    const names = claims.flatMap((claim): NameStatus[] => {
      const { site, deployment } = claim;
      if (site.kind === "closed") return [];
      const health = bySite.get(site);
      const backend = health?.backend;
      const home = backend && this.#driver.homes.get(backend.name);
      const counters = counted?.byBackend.get(home ?? "");
      const path = site.kind === "tls" ? "/" : site.prefix.endsWith("/") ? site.path : `${site.path}*`;
      return [
        {
          host: site.host,
          path,
          deployment,
          ready: home === undefined ? 0 : (backend?.servers.length ?? 0),
          ...(home === undefined ? {} : backendFields(health)),
          ...(site.kind === "redirect" ? {} : { port: site.port }),
          ...(site.kind === "tls" ? { listen: site.listen } : {}),
          ...blockOf(owners, claim),
          ...(counters === undefined ? {} : { counters }),
        },
      ];
    });
    const refusal = "HAProxy rejected it; see its log for the reason";
    const refusedSites = backends
      .filter(({ name }) => this.#driver.hasRefused(name))
      .map(({ deployment, key }) => ({ deployment, fault: `${key}: ${refusal}` }));
    const refusedHosts = new Set(this.#refusedHosts());
    return {
      names,
      invalid: [...invalid, ...refusedSites],
      certificates: [...hostsNeedingCertificates(this.#sites())].map((host) =>
        refusedHosts.has(host)
          ? { host, obstacle: { message: `the newest certificate is not served: ${refusal}` } }
          : certificateStatus(this.#served, host, Date.now()),
      ),
      isOrdering: this.#isOrdering,
      ...(this.#served.fault === undefined ? {} : { storeFault: this.#served.fault }),
      ...(this.#driver.fault === undefined ? {} : { proxyFault: this.#driver.fault }),
      ...(counted === undefined ? {} : { countedMs: counted.countedMs }),
    };
  }
}
