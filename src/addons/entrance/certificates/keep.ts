/** The feeder that holds the lock carries out what decide.ts says, several names at a time. The store has all that a successor needs. */
import { withLock, type HeldLock } from "../../../client/locks/with-lock.ts";
import { sleep } from "../../../client/sleep.ts";
import { httpsPort } from "../../../model/entrance/site.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { storeBytesMax, storeKeysMax, storeName } from "../../../model/store.ts";
import type { Running } from "../../shipped.ts";
import { Authority, AuthorityError } from "./authority.ts";
import { afterLook, coversNames, fateOf, nextStep, ordersWindowMs } from "./decide.ts";
import type { Circumstances, Looked, Method, NameFacts, Step } from "./decide.ts";
import { Dns } from "./dns.ts";
import { look, type Machine } from "./look.ts";
import { Mirror } from "./mirror.ts";
import { Notes } from "./notes.ts";
import { newKey, order, type Ordering } from "./order.ts";
import { settingsOf } from "./parameters.ts";
import { fetchRenewalInfo, isPollDue, withRenewalInfo } from "./renewal-info.ts";
import { dayMs, namesCovering } from "./served.ts";
import { kinds, orderLock, thumbprintOf, type Stored } from "./stored.ts";
import { recordOf, removeRecord } from "./validation.ts";

export interface Keeping {
  /** The hosts whose TLS the entrance ends. Undefined while they are not known yet: nothing is ordered or removed then. */
  readonly wanted: () => Iterable<string> | undefined;
  /** Told when this feeder gets the lock, and when it loses the lock. */
  readonly onOrdering?: (isOrdering: boolean) => void;
  /** Where the authority asks for proofs; a test's authority has another port than 80. */
  readonly proofPort?: number;
}

const tickMs = 250;
const refreshMs = 3_000;
/** After the directory had no `renewalInfo`, or could not be read. */
const pollsPauseMs = 15 * 60_000;
/** How many run at once. Waits for DNS and for wrong names have places of their own, so they hold up no other name. */
const places = { look: 64, order: 4, blind: 2, dns: 4, poll: 1 };
type Job = keyof typeof places;

/** Runs until the signal aborts. The notes that it writes reach every feeder by `followCertificates`. */
export async function keepCertificates(running: Running, keeping: Keeping): Promise<void> {
  const { client, self, signal, say } = running;
  for (let said = ""; !signal.aborted; await sleep(2_000, signal)) {
    try {
      await withLock(client.stores, { store: self, lock: orderLock }, { signal }, async (held) => {
        said = "";
        keeping.onOrdering?.(true);
        await keepWhileHeld(running, keeping, held).finally(() => keeping.onOrdering?.(false));
      });
    } catch (error) {
      if (!signal.aborted && said !== errorMessage(error))
        say(`orders no certificates for now: ${errorMessage(error)}`);
      said = errorMessage(error);
    }
  }
}

async function keepWhileHeld(running: Running, keeping: Keeping, lock: HeldLock): Promise<void> {
  const { client, self, values, say } = running;
  const ended = new AbortController();
  const held = { ...lock, signal: AbortSignal.any([lock.signal, ended.signal]) };
  const settings = settingsOf(values);
  const mirror = new Mirror(client.stores, self);
  await mirror.refresh(kinds);
  const account = mirror.get("account") ?? { key: newKey() };
  if (mirror.get("account") === undefined) {
    await mirror.put("account", account, held);
    // Until the proxies have the thumbprint, a look would take them for strangers and say so.
    await sleep(refreshMs, held.signal);
  }
  say(`orders the certificates, from ${settings.authority}`);
  const authority = new Authority(settings, account.key, held.signal);
  const ordering = { settings, authority, mirror, dns: new Dns(settings.resolver), held, say };
  const keeper = new Keeper(ordering, running, thumbprintOf(account.key), keeping.proofPort ?? 80);
  try {
    for (let freshMs = -Infinity; !held.signal.aborted; await sleep(tickMs, held.signal)) {
      if (performance.now() - freshMs >= refreshMs) {
        await keeper.refresh();
        // The store was deleted or restored: the proxies answer with another thumbprint.
        if (mirror.get("account")?.key !== account.key) return;
        freshMs = performance.now();
      }
      const wanted = keeping.wanted();
      if (wanted !== undefined) await keeper.tick(wanted);
    }
  } finally {
    ended.abort();
    await keeper.settled();
  }
}

class Keeper {
  readonly #ordering: Ordering;
  readonly #running: Running;
  readonly #thumbprint: string;
  readonly #port: number;
  readonly #jobs = new Map<string, { readonly job: Job; readonly done: Promise<void> }>();
  readonly #looks = new Map<string, Looked>();
  #machines: readonly Machine[] = [];
  #placedMs: readonly number[];
  readonly #notes: Notes;
  #pause: Stored["pace"]["pause"];
  #pollsResumeMs = 0;
  #pausesInRow = 0;
  #notedMs = 0;
  #isRefused = false;

  constructor(ordering: Ordering, running: Running, thumbprint: string, port: number) {
    [this.#ordering, this.#running, this.#thumbprint, this.#port] = [ordering, running, thumbprint, port];
    const pace = ordering.mirror.get("pace");
    const isSame = pace?.authority === ordering.settings.authority;
    [this.#placedMs, this.#pause] = isSame ? [pace.placedMs, pace.pause] : [[], undefined];
    this.#notes = new Notes(ordering.mirror.get("notes")?.byHost ?? [], Date.now());
  }

  async refresh(): Promise<void> {
    await this.#ordering.mirror.refresh(kinds);
    this.#machines = (await this.#running.client.nodes()).map(({ name, addresses, status }) => ({
      name,
      addresses: addresses.map((one) => one.replace(/^\[(.*)\]:\d+$|^([\d.]+):\d+$/, "$1$2")),
      isUp: status === "alive",
    }));
  }

  settled(): Promise<unknown> {
    return Promise.all([...this.#jobs.values()].map(({ done }) => done));
  }

  async tick(names: Iterable<string>): Promise<void> {
    let all = this.#circumstances();
    const wanted = this.#toOrder(new Set(names), all);
    for (const host of this.#looks.keys()) if (!wanted.has(host)) this.#looks.delete(host);
    // The name that has waited longest comes first.
    const lastMs = ({ looked, attempt }: NameFacts) =>
      Math.max(looked?.atMs ?? 0, attempt?.failed?.atMs ?? 0);
    const facts = [...wanted].map((host) => this.#factsOf(host)).toSorted((a, b) => lastMs(a) - lastMs(b));
    const steps = new Map<string, Step>();
    for (const name of facts) {
      const step = nextStep(name, all);
      const [{ host, ordered }, { action }] = [name, step];
      steps.set(host, step);
      if (action === undefined) {
        const mayPoll = all.pause === undefined && all.nowMs >= this.#pollsResumeMs;
        if (mayPoll && ordered !== undefined && isPollDue(ordered, all.authority, all.nowMs))
          this.#start(host, "poll", () => this.#poll(ordered));
        continue;
      }
      const work = () => (action === "look" ? this.#look(host) : this.#order(host, action));
      if (this.#start(host, action, work)) all = this.#circumstances();
    }
    this.#notes.update(steps, all.nowMs);
    try {
      await this.#tidy(wanted, all);
      await this.#note();
      this.#isRefused = false;
    } catch (error) {
      if (!this.#isRefused && !this.#ordering.held.signal.aborted)
        this.#ordering.say(`the store takes no write: ${errorMessage(error)}`);
      this.#isRefused = true;
    }
  }

  #factsOf(host: string): NameFacts {
    const { mirror } = this.#ordering;
    const [ordered, attempt] = [mirror.get("ordered", host), mirror.get("attempt", host)];
    return { host, ordered, attempt, looked: this.#looks.get(host) };
  }

  /** Leaves out the names that an uploaded certificate or an ordered wildcard covers. */
  #toOrder(names: ReadonlySet<string>, all: Circumstances): ReadonlySet<string> {
    const isUploaded = (name: string) => this.#ordering.mirror.get("own", name) !== undefined;
    const covers = (wildcard: string) =>
      names.has(wildcard) && coversNames(this.#factsOf(wildcard), this.#notes.isProblem(wildcard), all);
    const isCovered = (host: string) =>
      namesCovering(host).some((name) => isUploaded(name) || (name !== host && covers(name)));
    return new Set([...names].filter((host) => !isCovered(host)));
  }

  #circumstances(): Circumstances {
    const { settings, mirror } = this.#ordering;
    const nowMs = Date.now();
    this.#placedMs = this.#placedMs.filter((ms) => ms > nowMs - ordersWindowMs);
    const { untilMs = 0, why = "", next } = this.#pause ?? {};
    const store = storeName(this.#running.self);
    const isFull = mirror.used.keys >= 0.95 * storeKeysMax || mirror.used.bytes >= 0.9 * storeBytesMax;
    const full = {
      message: `the store ${store} is full: of its ${storeKeysMax} keys and ${storeBytesMax / 2 ** 20} MiB the rest is kept for renewals`,
      next: `use a wildcard for many names, or remove names; muster store ls ${store} lists the values`,
    };
    return {
      nowMs,
      authority: settings.authority,
      isPublic: settings.authorityCa === undefined,
      hasHook: settings.hook !== undefined,
      placedMs: this.#placedMs,
      pause: nowMs < untilMs ? { message: why, ...(next && { next }), retryAtMs: untilMs } : undefined,
      full: isFull ? full : undefined,
    };
  }

  #start(host: string, job: Job, work: () => Promise<void>): boolean {
    const alike = [...this.#jobs].filter(([, one]) => one.job === job);
    // Many hooks keep one value for a record, or remove all its values at once.
    const sharesRecord = job === "dns" && alike.some(([other]) => recordOf(other) === recordOf(host));
    if (this.#jobs.has(host) || alike.length >= places[job] || sharesRecord) return false;
    const done = work()
      .catch((error: unknown) => this.#pauseAll(error))
      .finally(() => this.#jobs.delete(host));
    this.#jobs.set(host, { job, done });
    return true;
  }

  async #look(host: string): Promise<void> {
    const { dns, settings, say } = this.#ordering;
    const isPublic = settings.authorityCa === undefined;
    const seen = await look(host, {
      dns,
      isPublic,
      thumbprint: this.#thumbprint,
      machines: this.#machines,
      port: this.#port,
      securePort: httpsPort,
    });
    const before = this.#looks.get(host);
    if (seen.obstacle !== undefined && seen.obstacle.message !== before?.obstacle?.message)
      say(`${host}: ${seen.obstacle.message}`);
    this.#looks.set(host, afterLook(before, seen, Date.now()));
  }

  /** A failure here pauses no order: the certificate keeps its renewal time. */
  async #poll({ host, pem }: Stored["ordered"]): Promise<void> {
    const { authority, mirror, held, say } = this.#ordering;
    const url = await authority.renewalInfoUrl().catch(() => undefined);
    if (url === undefined) return void (this.#pollsResumeMs = Date.now() + pollsPauseMs);
    const info = await fetchRenewalInfo(authority, url, pem);
    const change = (one: Stored["ordered"]) => withRenewalInfo(one, info, Date.now(), Math.random());
    await mirror.updateOrdered(host, change, held);
    if ((info.window?.startMs ?? Infinity) <= Date.now()) say(`${host}: the authority asks for renewal`);
  }

  async #order(host: string, method: Method): Promise<void> {
    const { mirror, settings, authority } = this.#ordering;
    const attempt = mirror.get("attempt", host);
    if (attempt?.pending === undefined || attempt.authority !== settings.authority) {
      // Counted before the first wait, so that the next name of this tick sees it.
      const nowMs = Date.now();
      this.#placedMs = [...this.#placedMs, nowMs];
      await authority.client().catch((error: unknown) => {
        this.#placedMs = this.#placedMs.toSpliced(this.#placedMs.indexOf(nowMs), 1);
        throw error;
      });
      await this.#notePace();
    }
    await order(host, method, this.#ordering);
    this.#pausesInRow = 0;
  }

  /** Only a pause that the authority has asked for binds a successor, which may have mended parameters. */
  async #pauseAll(error: unknown): Promise<void> {
    const { held, say } = this.#ordering;
    const refusal = error instanceof AuthorityError ? error : undefined;
    const askedMs = refusal?.waitMs;
    if (held.signal.aborted || (askedMs === undefined && Date.now() < (this.#pause?.untilMs ?? 0))) return;
    const waitMs = Math.max(askedMs ?? 0, Math.min(2_000 * 2 ** this.#pausesInRow, 300_000));
    this.#pausesInRow += 1;
    this.#pause = { untilMs: Date.now() + waitMs, why: errorMessage(error), next: refusal?.next };
    say(`${errorMessage(error)}; next try in ${Math.ceil(waitMs / 1_000)} s`);
    if (askedMs !== undefined) await this.#notePace().catch(() => {});
  }

  #notePace(): Promise<void> {
    const { mirror, settings, held } = this.#ordering;
    return mirror.put(
      "pace",
      { authority: settings.authority, placedMs: [...this.#placedMs], pause: this.#pause },
      held,
    );
  }

  /** One write of each kind in a tick: a store takes only a few in a second. */
  async #tidy(wanted: ReadonlySet<string>, all: Circumstances): Promise<void> {
    const { mirror, held } = this.#ordering;
    const fate = (one: Parameters<typeof fateOf>[0]) =>
      this.#jobs.has(one.host) ? undefined : fateOf(one, wanted.has(one.host), all);
    const ordered = mirror.all("ordered").find((one) => fate(one) !== undefined);
    if (ordered !== undefined && fate(ordered) === "remove")
      await mirror.remove("ordered", ordered.host, held);
    else if (ordered !== undefined) {
      const unwantedSinceMs = fate(ordered) === "mark" ? all.nowMs : undefined;
      await mirror.updateOrdered(ordered.host, (one) => ({ ...one, unwantedSinceMs }), held);
    }
    // Failures outlast their name for a while, or removing and adding it would end any pause.
    const over = mirror.all("attempt").find(({ host, failed }) => {
      if (this.#jobs.has(host)) return false;
      if (!wanted.has(host))
        return all.nowMs >= Math.max((failed?.atMs ?? 0) + dayMs, failed?.retryAtMs ?? 0);
      const has = mirror.get("ordered", host);
      return has?.authority === all.authority && all.nowMs < has.renewAtMs;
    });
    if (over !== undefined)
      this.#start(over.host, "dns", async () => {
        await removeRecord(over, this.#ordering);
        await mirror.remove("attempt", over.host, held);
      });
  }

  async #note(): Promise<void> {
    const { mirror, held } = this.#ordering;
    const byHost = this.#notes.fitted();
    if (Bun.deepEquals(byHost, mirror.get("notes")?.byHost) || Date.now() - this.#notedMs < 1_000) return;
    this.#notedMs = Date.now();
    await mirror.put("notes", { byHost }, held);
  }
}
