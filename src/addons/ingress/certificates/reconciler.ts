/**
 * The certificate manager, which orders and renews ACME certificates for the ingress. The manager runs only
 * in the ingress controller that holds the `order` lock, and executes the steps that decide.ts chooses, for
 * several hosts at a time. All state is in the ingress's store, so the next holder of the lock can resume the
 * work.
 */
import { isFuture } from "../../../model/future-time.ts";
import { machineHosts } from "../../../model/fleet/websocket-address.ts";
import { withLock, type HeldLock } from "../../../client/locks/with-lock.ts";
import { sleep } from "../../../client/sleep.ts";
import { httpsPort } from "../../../model/ingress/site.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { storeBytesMax, storeKeysMax, storeName } from "../../../model/storage/store.ts";
import type { RunContext } from "../../addon.ts";
import { Authority, AuthorityError } from "./acme-client.ts";
import { afterSelfCheck, coversNames, cleanupActionOf, currentPace, nextStep, redated } from "./decide.ts";
import type { OrderContext, SelfCheckState, Method, NameFacts, Step } from "./decide.ts";
import { ClockSteps } from "./clock-steps.ts";
import { Dns } from "./dns.ts";
import { selfCheck, type Machine } from "./self-check.ts";
import { Mirror } from "./store-cache.ts";
import { Notes } from "./notes.ts";
import { newKey, order } from "./order.ts";
import { settingsOf } from "./parameters.ts";
import { fetchRenewalInfo, isPollDue, withRenewalInfo } from "./renewal-info.ts";
import { dayMs, namesCovering } from "./served.ts";
import { kinds, orderLock, thumbprintOf, type Stored } from "./stored.ts";
import { recordOf, removeRecord, type OrderDependencies } from "./validation.ts";
import { ingressKey } from "../../../model/ingress/status.ts";
import { backoffMs } from "../../../model/backoff.ts";

export interface ManagerOptions {
  /**
   * Returns the hosts whose TLS the ingress terminates. While it returns undefined (not known yet), nothing
   * is ordered or removed.
   */
  readonly wanted: () => Iterable<string> | undefined;
  /** Called when this controller acquires or loses the lock. */
  readonly onOrdering?: (isOrdering: boolean) => void;
  /** The port on which the CA validates HTTP-01 challenges. A test CA uses a port other than 80. */
  readonly challengePort?: number;
}

const tickMs = 250;
const refreshMs = 3_000;
/**
 * Time to wait before polling ACME renewal info (RFC 9773) again, if the CA's directory has no `renewalInfo`
 * URL or could not be read.
 */
const pollsPauseMs = 15 * 60_000;
/**
 * Concurrency limit for each kind of job: self-checks (`look`), HTTP-01 orders (`order`), HTTP-01 orders for
 * hosts that fail the self-check (`blind`), DNS-01 orders (`dns`) and renewal info requests (`poll`). `blind`
 * and `dns` jobs are slow, so separate limits keep them from blocking other hosts.
 */
const concurrencyLimits = { look: 64, order: 4, blind: 2, dns: 4, poll: 1 };
type Job = keyof typeof concurrencyLimits;

/**
 * Orders and renews certificates while this controller holds the `order` lock, until the signal aborts. Every
 * controller reads the results from the store through `followCertificates`.
 */
export async function manageCertificates(running: RunContext, options: ManagerOptions): Promise<void> {
  const { client, self, signal, log } = running;
  for (let lastLogged = ""; !signal.aborted; await sleep(2_000, signal)) {
    try {
      await withLock(client.stores, { store: self, lock: orderLock }, { signal }, async (held) => {
        lastLogged = "";
        options.onOrdering?.(true);
        await manageWhileLocked(running, options, held).finally(() => options.onOrdering?.(false));
      });
    } catch (error) {
      if (!signal.aborted && lastLogged !== errorMessage(error))
        log(`certificate issuance and renewal are paused, and will be retried: ${errorMessage(error)}`);
      lastLogged = errorMessage(error);
    }
  }
}

async function manageWhileLocked(
  running: RunContext,
  options: ManagerOptions,
  lock: HeldLock,
): Promise<void> {
  const { client, self, values, log } = running;
  const ended = new AbortController();
  const held = { ...lock, signal: AbortSignal.any([lock.signal, ended.signal]) };
  const settings = settingsOf(values);
  const mirror = new Mirror(client.stores, self);
  await mirror.refresh(kinds);
  const account = mirror.get("account") ?? { key: newKey() };
  if (mirror.get("account") === undefined) {
    await mirror.put("account", account, held);
    // Wait until every proxy has the new account's thumbprint. A proxy without the thumbprint fails the
    // self-check, so the host would wrongly be reported as pointing to another fleet.
    await sleep(refreshMs, held.signal);
  }
  log(`this replica now issues and renews certificates, using the CA ${settings.authority}`);
  const authority = new Authority(settings, account.key, held.signal);
  const ordering = { settings, authority, mirror, dns: new Dns(settings.resolver), held, log };
  const manager = new CertificateManager(
    ordering,
    running,
    thumbprintOf(account.key),
    options.challengePort ?? 80,
  );
  try {
    for (let freshMs = -Infinity; !held.signal.aborted; await sleep(tickMs, held.signal)) {
      if (performance.now() - freshMs >= refreshMs) {
        await manager.refresh();
        // A different account key means that the store was deleted or restored. The proxies now answer
        // challenges with the stored key's thumbprint, so return and start over with that key.
        if (mirror.get("account")?.key !== account.key) return;
        freshMs = performance.now();
      }
      const wanted = options.wanted();
      if (wanted !== undefined) await manager.tick(wanted);
    }
  } finally {
    ended.abort();
    await manager.settled();
  }
}

class CertificateManager {
  readonly #ordering: OrderDependencies;
  readonly #running: RunContext;
  readonly #thumbprint: string;
  readonly #port: number;
  readonly #jobs = new Map<string, { readonly job: Job; readonly done: Promise<void> }>();
  readonly #selfChecks = new Map<string, SelfCheckState>();
  #machines: readonly Machine[] = [];
  #placedMs: number[];
  readonly #notes: Notes;
  #pause: Stored["pace"]["pause"];
  readonly #clock = new ClockSteps();
  #pausesInRow = 0;
  /** These two times, and those of the notes, are on the monotonic clock. */
  #pollsResumeMs = 0;
  #notedMs = -Infinity;
  #isRefused = false;

  constructor(ordering: OrderDependencies, running: RunContext, thumbprint: string, port: number) {
    [this.#ordering, this.#running, this.#thumbprint, this.#port] = [ordering, running, thumbprint, port];
    const pace = ordering.mirror.get("pace");
    const isSame = pace?.authority === ordering.settings.authority;
    [this.#placedMs, this.#pause] = isSame ? [pace.placedMs, pace.pause] : [[], undefined];
    this.#notes = new Notes(ordering.mirror.get("notes")?.byHost ?? [], performance.now());
  }

  async refresh(): Promise<void> {
    await this.#ordering.mirror.refresh(kinds);
    this.#machines = (await this.#running.client.nodes(ingressKey)).map(({ name, addresses, status }) => ({
      name,
      addresses: machineHosts(addresses),
      isUp: status === "alive",
    }));
  }

  settled(): Promise<unknown> {
    return Promise.all([...this.#jobs.values()].map(({ done }) => done));
  }

  async tick(names: Iterable<string>): Promise<void> {
    let all = this.#context();
    const wanted = this.#toOrder(new Set(names), all);
    for (const host of this.#selfChecks.keys()) if (!wanted.has(host)) this.#selfChecks.delete(host);
    // The host that has waited longest goes first.
    const lastMs = ({ selfCheck, attempt }: NameFacts) =>
      Math.max(selfCheck?.atMs ?? 0, attempt?.failed?.atMs ?? 0);
    const facts = [...wanted].map((host) => this.#factsOf(host)).toSorted((a, b) => lastMs(a) - lastMs(b));
    const steps = new Map<string, Step>();
    for (const name of facts) {
      const step = nextStep(name, all);
      const [{ host, ordered }, { action }] = [name, step];
      steps.set(host, step);
      if (action === undefined) {
        const mayPoll = all.pause === undefined && performance.now() >= this.#pollsResumeMs;
        if (mayPoll && ordered !== undefined && isPollDue(ordered, all.authority, all.nowMs))
          this.#start(host, "poll", () => this.#poll(ordered));
        continue;
      }
      const work = () => (action === "look" ? this.#selfCheck(host) : this.#order(host, action));
      if (this.#start(host, action, work)) all = this.#context();
    }
    this.#notes.update(steps, performance.now());
    try {
      await this.#cleanUp(wanted, all);
      await this.#saveNotes();
      this.#isRefused = false;
    } catch (error) {
      if (!this.#isRefused && !this.#ordering.held.signal.aborted)
        this.#ordering.log(
          `cannot save the certificate status to the ingress's store; retrying: ${errorMessage(error)}`,
        );
      this.#isRefused = true;
    }
  }

  #factsOf(host: string): NameFacts {
    const { mirror } = this.#ordering;
    const [ordered, attempt] = [mirror.get("ordered", host), mirror.get("attempt", host)];
    return { host, ordered, attempt, selfCheck: this.#selfChecks.get(host) };
  }

  /** Returns the hosts that are not covered by an uploaded certificate or an ACME wildcard. */
  #toOrder(names: ReadonlySet<string>, all: OrderContext): ReadonlySet<string> {
    const isUploaded = (name: string) => this.#ordering.mirror.get("own", name) !== undefined;
    const covers = (wildcard: string) =>
      names.has(wildcard) && coversNames(this.#factsOf(wildcard), this.#notes.isProblem(wildcard), all);
    const isCovered = (host: string) =>
      namesCovering(host).some((name) => isUploaded(name) || (name !== host && covers(name)));
    return new Set([...names].filter((host) => !isCovered(host)));
  }

  #context(): OrderContext {
    const { settings, mirror } = this.#ordering;
    const nowMs = Date.now();
    const pace = currentPace({ placedMs: this.#placedMs, pause: this.#pause }, nowMs);
    [this.#placedMs, this.#pause] = [pace.placedMs, pace.pause];
    const { untilMs = 0, why = "", next } = this.#pause ?? {};
    const store = storeName(this.#running.self);
    const isFull = mirror.used.keys >= 0.95 * storeKeysMax || mirror.used.bytes >= 0.9 * storeBytesMax;
    const full = {
      message: `the store ${store} is nearly full (limit: ${storeKeysMax} keys and ${storeBytesMax / 2 ** 20} MiB); the remaining space is reserved for renewals`,
      next: `use a wildcard certificate to cover many host names, or remove unused host names; muster store ls ${store} lists the store's contents`,
    };
    return {
      nowMs,
      authority: settings.authority,
      isPublic: settings.authorityCa === undefined,
      hasHook: settings.hook !== undefined,
      placedMs: this.#placedMs,
      pause: nowMs < untilMs ? { message: why, ...(next && { next }), retryAtMs: untilMs } : undefined,
      full: isFull ? full : undefined,
      isClockSteady: this.#clock.isSteady(nowMs, performance.now()),
    };
  }

  #start(host: string, job: Job, work: () => Promise<void>): boolean {
    const sameKindJobs = [...this.#jobs].filter(([, one]) => one.job === job);
    // Orders that share a TXT record run one at a time, because many hooks keep only one value per record or
    // remove all values together.
    const sharesRecord = job === "dns" && sameKindJobs.some(([other]) => recordOf(other) === recordOf(host));
    if (this.#jobs.has(host) || sameKindJobs.length >= concurrencyLimits[job] || sharesRecord) return false;
    const done = work()
      .catch((error: unknown) => this.#pauseAll(error))
      .finally(() => this.#jobs.delete(host));
    this.#jobs.set(host, { job, done });
    return true;
  }

  async #selfCheck(host: string): Promise<void> {
    const { dns, settings, log } = this.#ordering;
    const isPublic = settings.authorityCa === undefined;
    const checkResult = await selfCheck(host, {
      dns,
      isPublic,
      thumbprint: this.#thumbprint,
      machines: this.#machines,
      port: this.#port,
      securePort: httpsPort,
    });
    const before = this.#selfChecks.get(host);
    if (checkResult.obstacle !== undefined && checkResult.obstacle.message !== before?.obstacle?.message)
      log(`${host}: ${checkResult.obstacle.message}`);
    this.#selfChecks.set(host, afterSelfCheck(before, checkResult, Date.now()));
  }

  /**
   * Polls the CA's renewal info (RFC 9773). A failure does not pause orders, and the certificate keeps its
   * renewal time.
   */
  async #poll({ host, pem }: Stored["ordered"]): Promise<void> {
    const { authority, mirror, held, log } = this.#ordering;
    const url = await authority.renewalInfoUrl().catch(() => undefined);
    if (url === undefined) return void (this.#pollsResumeMs = performance.now() + pollsPauseMs);
    const info = await fetchRenewalInfo(authority, url, pem);
    const change = (one: Stored["ordered"]) => withRenewalInfo(one, info, Date.now(), Math.random());
    await mirror.updateOrdered(host, change, held);
    if ((info.window?.startMs ?? Infinity) <= Date.now())
      log(`${host}: the CA asks for the certificate to be renewed now`);
  }

  async #order(host: string, method: Method): Promise<void> {
    const { mirror, settings, authority } = this.#ordering;
    const attempt = mirror.get("attempt", host);
    if (attempt?.pending === undefined || attempt.authority !== settings.authority) {
      // Count the order against the rate limit before the first await, so that the next host in this tick
      // sees the new count.
      const nowMs = Date.now();
      this.#placedMs = [...this.#placedMs, nowMs];
      await authority.client().catch((error: unknown) => {
        this.#placedMs = this.#placedMs.toSpliced(this.#placedMs.indexOf(nowMs), 1);
        throw error;
      });
      await this.#saveRateLimit();
    }
    await order(host, method, this.#ordering);
    this.#pausesInRow = 0;
  }

  /**
   * Pauses all orders with exponential backoff. The pause is written to the store immediately only if the CA
   * sent Retry-After. Other failures may be caused by wrong parameters, and a replica that starts with
   * corrected parameters should not have to wait.
   */
  async #pauseAll(error: unknown): Promise<void> {
    const { held, log } = this.#ordering;
    const refusal = error instanceof AuthorityError ? error : undefined;
    const retryAfterMs = refusal?.waitMs;
    if (held.signal.aborted || (retryAfterMs === undefined && Date.now() < (this.#pause?.untilMs ?? 0)))
      return;
    const waitMs = Math.max(retryAfterMs ?? 0, backoffMs(2_000, 300_000, this.#pausesInRow));
    this.#pausesInRow += 1;
    const sinceMs = Date.now();
    this.#pause = { sinceMs, untilMs: sinceMs + waitMs, why: errorMessage(error), next: refusal?.next };
    log(`${errorMessage(error)}; retrying in ${Math.ceil(waitMs / 1_000)} s`);
    if (retryAfterMs !== undefined) await this.#saveRateLimit().catch(() => {});
  }

  #saveRateLimit(): Promise<void> {
    const { mirror, settings, held } = this.#ordering;
    return mirror.put(
      "pace",
      { authority: settings.authority, placedMs: [...this.#placedMs], pause: this.#pause },
      held,
    );
  }

  /**
   * Cleans up wrong dates, unused certificates and finished attempts. Makes at most one write of each kind per tick,
   * because a store accepts only a few writes per second.
   */
  async #cleanUp(wanted: ReadonlySet<string>, all: OrderContext): Promise<void> {
    const { mirror, held } = this.#ordering;
    const misdated = mirror.all("ordered").find((one) => redated(one, all.nowMs) !== undefined);
    if (misdated !== undefined)
      await mirror.updateOrdered(misdated.host, (one) => redated(one, all.nowMs) ?? one, held);
    const cleanupAction = (one: Parameters<typeof cleanupActionOf>[0]) =>
      this.#jobs.has(one.host) ? undefined : cleanupActionOf(one, wanted.has(one.host), all);
    const ordered = mirror.all("ordered").find((one) => cleanupAction(one) !== undefined);
    if (ordered !== undefined && cleanupAction(ordered) === "remove")
      await mirror.remove("ordered", ordered.host, held);
    else if (ordered !== undefined) {
      const unwantedSinceMs = cleanupAction(ordered) === "mark" ? all.nowMs : undefined;
      await mirror.updateOrdered(ordered.host, (one) => ({ ...one, unwantedSinceMs }), held);
    }
    // Failures are kept for at least a day, even if the host is removed. Otherwise, removing and adding the
    // host would reset its backoff.
    const finishedAttempt = mirror.all("attempt").find(({ host, failed }) => {
      if (this.#jobs.has(host)) return false;
      if (!wanted.has(host))
        return (
          isFuture(failed?.atMs, all.nowMs) ||
          all.nowMs >= Math.max((failed?.atMs ?? 0) + dayMs, failed?.retryAtMs ?? 0)
        );
      const has = mirror.get("ordered", host);
      return has?.authority === all.authority && all.nowMs < has.renewAtMs;
    });
    if (finishedAttempt !== undefined)
      this.#start(finishedAttempt.host, "dns", async () => {
        await removeRecord(finishedAttempt, this.#ordering);
        await mirror.remove("attempt", finishedAttempt.host, held);
      });
  }

  async #saveNotes(): Promise<void> {
    const { mirror, held } = this.#ordering;
    const byHost = this.#notes.fitted();
    if (Bun.deepEquals(byHost, mirror.get("notes")?.byHost) || performance.now() - this.#notedMs < 1_000)
      return;
    this.#notedMs = performance.now();
    await mirror.put("notes", { byHost }, held);
  }
}
