/**
 * The ingress controller, which configures the HAProxy of its ingress replica. Separate loops follow the
 * routes, follow the certificates, save the host owners and update HAProxy, so that no loop blocks another.
 */
import { sleep } from "../../client/sleep.ts";
import { watchFleet } from "../../client/streams/watch-fleet.ts";
import { formatSitePath, type Site } from "../../model/ingress/site.ts";
import type { CertificateStatus, IngressControllerStatus, NameStatus } from "../../model/ingress/status.ts";
import { trafficReportMs } from "../../model/ingress/traffic.ts";
import { errorMessage } from "../../model/error-message.ts";
import { hasCode } from "../../model/problems/problem.ts";
import type { RunContext } from "../addon.ts";
import { backendFields, healthOf, type SiteHealth } from "./backend-health.ts";
import { hostsNeedingCertificates } from "./certificates/challenges.ts";
import { DeclaredCertificates } from "./certificates/declared.ts";
import { followCertificates } from "./certificates/follow.ts";
import { CertificateHealth, certificateGauges } from "./certificates/health.ts";
import { manageCertificates } from "./certificates/reconciler.ts";
import { settingsOf } from "./certificates/parameters.ts";
import { certificateStatus, nothingServed, type Served } from "./certificates/served.ts";
import { readCounters } from "./counters.ts";
import { Driver } from "./haproxy/driver.ts";
import { takeLatencies } from "./haproxy/latency.ts";
import { proxySettingsOf } from "./haproxy/settings.ts";
import { ControllerState } from "./controller-state.ts";
import { listeningOf } from "./listening.ts";
import { OwnersStore, ownersText } from "../../client/ingress/owners-store.ts";
import { blockOf, has, type Claim } from "../../model/ingress/owners.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ProxyProblems } from "./proxy-problems.ts";
import { keepReporting, type Report } from "../../client/keep-reporting.ts";
import { serveStatus } from "./status-server.ts";
import type { DesiredState } from "./desired-state.ts";
import { servingClaims } from "../../model/ingress/shared-sites.ts";

export interface ControllerOptions {
  /** An in-memory directory that is shared with the proxy. */
  readonly directory: string;
  readonly statusPort?: number;
}

/** The reconcile interval while a change is pending. Otherwise, each reconcile is timed for a traffic report. */
const pendingIntervalMs = 50;
/**
 * How long a new replica waits for an unreadable store. After this timeout, the replica serves without the
 * stored certificates and host owners.
 */
const storeTimeoutMs = 20_000;
const rereadMs = 30_000;
/**
 * Shorter interval for rereading the host owners, used while a deployment requests a host that another
 * deployment owns. An operator may release or transfer that host in the store at any time.
 */
const blockedRereadMs = 900;

export async function runController(running: RunContext, options: ControllerOptions): Promise<void> {
  const failed = new AbortController();
  const ingressController = new IngressController(
    { ...running, signal: AbortSignal.any([running.signal, failed.signal]) },
    options,
  );
  await ingressController.run().finally(() => failed.abort());
}

class IngressController {
  readonly #running: RunContext;
  readonly #options: ControllerOptions;
  readonly #state: ControllerState;
  readonly #driver: Driver;
  readonly #store: OwnersStore;
  readonly #certificateHealth: CertificateHealth;
  readonly #declared: DeclaredCertificates;
  readonly #proxyProblems = new ProxyProblems();
  #served: Served = nothingServed;
  #hasCertificates = false;
  #isOrdering = false;
  #wanted: DesiredState | undefined;
  #isStale = true;
  /** The latest route event of the current watch stream that has not been acked yet. */
  #unacked: { readonly n: number } | undefined;
  #breaks = 0;
  #wake = new AbortController();
  /** The last line logged for each subject, used to suppress repeats. */
  readonly #lastLogged = new Map<string, string | undefined>();

  constructor(running: RunContext, options: ControllerOptions) {
    this.#running = running;
    this.#options = options;
    this.#state = new ControllerState(
      options.directory,
      listeningOf(running.values),
      proxySettingsOf(running.values),
    );
    this.#driver = new Driver(options.directory);
    this.#store = new OwnersStore(running.client.stores, running.self);
    this.#declared = new DeclaredCertificates(options.directory, running.client.documents, () =>
      this.#changed(),
    );
    this.#certificateHealth = new CertificateHealth(settingsOf(running.values));
  }

  async run(): Promise<void> {
    const { signal } = this.#running;
    const port = this.#options.statusPort;
    await serveStatus(() => this.#status(), { signal, ...omitUndefined({ port }) });
    await Promise.all([
      this.#followRoutes(),
      this.#syncOwners(),
      this.#reconcileLoop(),
      keepReporting(this.#running, () => this.#report()),
      followCertificates(this.#running, (served) => {
        this.#served = served;
        if (this.#state.setCertificates(served)) this.#hasCertificates = true;
        this.#changed();
      }),
      manageCertificates(this.#running, {
        wanted: () =>
          this.#state.isSynced && this.#store.owners !== undefined
            ? hostsNeedingCertificates(this.#declared.uncovered(this.#sites()))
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
   * Records each route event without applying it, so that an HAProxy reload does not block the watch stream.
   * `#reconcileLoop` applies and acks the events.
   */
  async #followRoutes(): Promise<void> {
    const { client, self, signal } = this.#running;
    const onBreak = (): void => {
      this.#unacked = undefined;
      this.#breaks += 1;
    };
    const request = { kinds: ["route" as const], program: `${self.namespace}/${self.name}` };
    for await (const line of watchFleet(client, request, { signal, onBreak })) {
      if ("synced" in line) this.#state.markSynced(line.unsure);
      else if ("route" in line) {
        this.#state.setRoute(line.route, "is" in line ? line.is : undefined);
        this.#unacked = { n: line.n };
      } else continue;
      this.#changed();
    }
  }

  async #reconcileLoop(): Promise<void> {
    const { signal } = this.#running;
    const storeDeadlineMs = performance.now() + storeTimeoutMs;
    let isServing = this.#state.isInherited;
    let reportDueMs = 0;
    while (!signal.aborted) {
      this.#wake = new AbortController();
      const hasStore = this.#hasCertificates && this.#store.owners !== undefined;
      const isLate = performance.now() > storeDeadlineMs;
      if (!isServing && this.#state.isSynced && (hasStore || isLate)) {
        // Computing the desired state starts the reads of the declared certificates.
        this.#wantedNow();
        isServing = !this.#declared.isLoading || isLate;
      }
      let isApplied = false;
      if (isServing) {
        const [unacked, breaks] = [this.#unacked, this.#breaks];
        isApplied = await this.#driver.reconcile(this.#wantedNow());
        this.#logOnce("proxy", this.#driver.fault?.message, "HAProxy accepts changes again");
        if (isApplied && unacked !== undefined && breaks === this.#breaks) {
          if (this.#unacked === unacked) this.#unacked = undefined;
          void this.#ack(unacked.n, breaks);
        }
      }
      if (performance.now() > reportDueMs - pendingIntervalMs) {
        reportDueMs = performance.now() + trafficReportMs;
        void this.#reportTraffic();
      }
      const pauseMs = isApplied
        ? reportDueMs - performance.now()
        : this.#driver.fault === undefined
          ? pendingIntervalMs
          : 4 * pendingIntervalMs;
      await sleep(pauseMs, AbortSignal.any([signal, this.#wake.signal]));
    }
  }

  /** A failed report is dropped, because late figures would be counted in the wrong period. */
  async #reportTraffic(): Promise<void> {
    const { traffic, send } = this.#driver;
    const reports = await traffic.take(() => takeLatencies(send, this.#options.directory));
    if (reports.length > 0) await this.#running.client.reportTraffic(reports).catch(() => {});
  }

  async #ack(n: number, breaks: number): Promise<void> {
    await this.#driver.drained();
    // A failed ack can be ignored. If the ack fails, the watch stream breaks too, and the agent does not wait
    // for acks from a disconnected client before it stops a replica.
    if (breaks === this.#breaks) await this.#running.client.ack(n).catch(() => {});
  }

  #wantedNow(): DesiredState {
    if (this.#isStale || this.#wanted === undefined || this.#declared.isDue(Date.now())) {
      this.#isStale = false;
      this.#state.settle(this.#store.owners, Date.now());
      this.#wanted = this.#state.wanted(this.#declared.update(this.#ownedClaims(), Date.now()));
    }
    return this.#wanted;
  }

  /**
   * Keeps the host owners in sync with the store. The store is rarely read, because all controllers normally
   * compute the same owners. If this controller computes different owners after another controller has
   * written, its compare-and-set fails and triggers a read.
   */
  async #syncOwners(): Promise<void> {
    const { signal } = this.#running;
    const textOf = (owners = this.#state.owners) => ownersText(owners);
    for (let readMs = -Infinity; !signal.aborted; await sleep(500, signal)) {
      const [storedBefore, before] = [this.#store.owners, textOf()];
      try {
        const { claims } = this.#state;
        const isBlocked =
          [...servingClaims(this.#state.owners, claims).values()].flat().length < claims.length;
        if (performance.now() >= readMs + (isBlocked ? blockedRereadMs : rereadMs)) {
          await this.#store.read();
          readMs = performance.now();
          if (this.#store.owners !== storedBefore) this.#changed();
        }
        if (!this.#state.isSynced) continue;
        const owners = this.#state.settle(this.#store.owners, Date.now());
        if (textOf(owners) !== before && this.#wanted !== undefined) this.#changed();
        if (textOf(owners) !== textOf(this.#store.owners)) await this.#store.write(owners);
        this.#logOnce("store", undefined, "host name ownership is being saved to the store again");
      } catch (error) {
        readMs = -Infinity;
        if (signal.aborted || hasCode(error, "changed")) continue;
        this.#logOnce(
          "store",
          `cannot save to the store which deployment owns each host name; new hosts are still served: ${errorMessage(error)}`,
        );
        await sleep(2_000, signal);
      }
    }
  }

  #logOnce(subject: string, fault: string | undefined, recoveryMessage = ""): void {
    if (this.#lastLogged.get(subject) !== fault) this.#running.log(fault ?? recoveryMessage);
    this.#lastLogged.set(subject, fault);
  }

  /** Returns the sites to serve. A site is omitted if another deployment owns its host. */
  #sites(): readonly Site[] {
    return this.#ownedClaims().map(({ site }) => site);
  }

  #ownedClaims(): readonly Claim[] {
    const { claims, owners } = this.#state;
    return [...servingClaims(owners, claims).values()].flat();
  }

  /**
   * Returns all problems of this replica, not only the new ones, because each report to the agent replaces
   * the previous report.
   */
  #report(): Report | undefined {
    if (!this.#state.isSynced || this.#served === nothingServed) return undefined;
    const all = this.#sites();
    const sites = this.#declared.uncovered(all);
    const declared = [...hostsNeedingCertificates(all)].flatMap((host) => {
      const obstacle = this.#declared.obstacleOf(host, Date.now());
      return obstacle === undefined ? [] : { id: `declared:${host}`, ...obstacle };
    });
    const refused = this.#refusedHosts().map((host) => ({
      id: `certificate:${host}`,
      message: `HAProxy rejected the newest certificate of ${host}`,
    }));
    return {
      problems: [
        ...this.#certificateHealth.problems(this.#served, sites, Date.now()),
        ...declared,
        ...refused,
        ...this.#proxyProblems.update(this.#health(), this.#driver, performance.now()),
      ],
      gauges: [
        ...certificateGauges(this.#served, sites),
        ...certificateGauges({ ...nothingServed, pairs: this.#declared.pairs }, all),
      ],
    };
  }

  /** Returns the hosts whose newest certificate HAProxy rejected. */
  #refusedHosts(): readonly string[] {
    const { certificates = [] } = this.#wanted ?? {};
    return certificates.flatMap(({ file, host = [] }) => (this.#driver.hasRefused(file) ? host : []));
  }

  #health(): readonly SiteHealth[] {
    return healthOf(this.#wanted?.backends ?? [], this.#driver.homes, this.#driver.servers);
  }

  #certificateStatus(host: string): CertificateStatus {
    const { pairs } = this.#declared;
    const obstacle = this.#declared.obstacleOf(host, Date.now());
    return {
      ...certificateStatus(pairs.has(host) ? { ...nothingServed, pairs } : this.#served, host, Date.now()),
      ...(obstacle && { obstacle }),
      ...((obstacle ?? pairs.get(host)) && { isDeclared: true }),
    };
  }

  async #status(): Promise<IngressControllerStatus> {
    const counted = await readCounters(this.#driver.send).catch(() => undefined);
    const { claims, owners, invalid } = this.#state;
    const { backends = [] } = this.#wanted ?? {};
    const bySite = new Map(this.#health().map((health) => [health.backend.site, health]));
    const names = claims.flatMap((claim): NameStatus[] => {
      const { site, deployment } = claim;
      if (site.kind === "closed") return [];
      const health = bySite.get(site);
      const backend = health?.backend;
      const workerBackend = backend && this.#driver.homes.get(backend.name);
      // The counters of a shared site appear once, with its owner.
      const counters = has(owners, claim) ? counted?.byBackend.get(workerBackend ?? "") : undefined;
      const path = site.kind === "tls" ? "/" : formatSitePath(site);
      return [
        {
          host: site.host,
          path,
          deployment,
          ready: workerBackend === undefined ? 0 : (backend?.servers.length ?? 0),
          ...(workerBackend === undefined ? {} : backendFields(health)),
          ...(site.kind === "redirect" ? {} : { port: site.port }),
          ...(site.kind === "tls" ? { listen: site.listen } : {}),
          ...(backend === undefined && blockOf(owners, claim)),
          ...omitUndefined({ counters, verifierFault: health?.verifierFault }),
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
          : this.#certificateStatus(host),
      ),
      isOrdering: this.#isOrdering,
      ...omitUndefined({ storeFault: this.#served.fault, proxyFault: this.#driver.fault }),
      ...(counted === undefined ? {} : { countedMs: counted.countedMs }),
    };
  }
}
