/** Brings HAProxy to what is wanted: by its socket where that will do, and else by a reload. */
import { readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { sleep } from "../../../client/sleep.ts";
import type { FeederStatus } from "../../../model/entrance/status.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { Backend, Certificate, Wanted } from "../wanted.ts";
import { fileNames, replacedKey } from "./configuration.ts";
import { Draining } from "./draining.ts";
import { filesOf, hostOfFile, listLine } from "./files.ts";
import {
  askAt,
  must,
  readCertificates,
  readProcesses,
  readServers,
  readWorker,
  replaceMap,
} from "./master.ts";
import type { Ask, Processes, ServerState } from "./master.ts";
import { hasEnded, lingerMs, stepsFor, type Steps } from "./steps.ts";

/** How long a reload waits for more changes, and the least pause between two. */
const gatherMs = 100;
const pauseMs = 1_000;
const reloadMs = 60_000;
/** Until a reload is tried again that has failed for no site's fault, and until a refused site or certificate is. */
const retryMs = 10_000;
const refusedMs = 300_000;
/** What fits into the buffer of a command. */
const payloadMax = 15_000;

/** Nobody reads half a file, or anybody's but the proxy's user. */
export function writeWhole(directory: string, name: string, text: string): void {
  writeFileSync(`${directory}/.new`, text, { mode: 0o600 });
  renameSync(`${directory}/.new`, `${directory}/${name}`);
}

export class Driver {
  readonly #directory: string;
  readonly #master: Ask;
  readonly #written = new Map<string, string>();
  /** Backends and files of certificates that a reload has failed for, with the time. */
  readonly #refused = new Map<string, number>();
  /** So many new backends and certificates go into the next reload. Each failure halves it, until the bad one is found. */
  #trialSize = Infinity;
  #isBroken = false;
  #dueMs: number | undefined;
  #earliestMs = 0;
  #loaded: readonly Certificate[] = [];
  /** By server of an old worker: when its replica was first seen to have ended. */
  #endedMs = new Map<string, number>();
  #leftOut: ReadonlySet<string> = new Set();
  readonly #draining = new Draining(() => readServers(this.ask));
  fault: FeederStatus["proxyFault"];
  /** By the name of a wanted backend: the current worker's that serves it. */
  homes: ReadonlyMap<string, string> = new Map();
  /** The current worker's, at the last comparison. Empty while the proxy does not respond. */
  servers: readonly ServerState[] = [];

  constructor(directory: string) {
    this.#directory = directory;
    this.#master = askAt(`${directory}/${fileNames.master}`);
  }

  /** Asks the current worker, which after a failed reload is not always `@1`. */
  readonly ask: Ask = async (command) => {
    const { current } = await readProcesses(this.#master);
    if (current === undefined) throw new Error("it has no worker");
    return this.#askOf(current)(command);
  };

  /** By the name of a backend, or the file of a certificate. */
  hasRefused(name: string): boolean {
    return this.#refused.has(name);
  }

  /** Resolves when the replicas that have left service until now may stop. Never rejects. */
  drained(): Promise<void> {
    return this.#draining.done();
  }

  /** True: all is in force that HAProxy takes. False: call again soon, with what is wanted then. Never rejects. */
  async bring(wanted: Wanted): Promise<boolean> {
    try {
      const isInForce = await this.#bring(wanted);
      const message = "HAProxy refuses the new configuration and serves the one before; its log says why";
      this.fault = this.#isBroken ? { kind: "reload", message } : undefined;
      return isInForce;
    } catch (error) {
      this.servers = [];
      this.fault = { kind: "silent", message: `HAProxy takes no changes: ${errorMessage(error)}` };
      return false;
    }
  }

  async #bring(wanted: Wanted): Promise<boolean> {
    for (const [name, atMs] of this.#refused)
      if (performance.now() - atMs > refusedMs) this.#refused.delete(name);
    const before = await readProcesses(this.#master).catch((error: unknown) => {
      // For the proxy's next start.
      this.#write(wanted);
      throw error;
    });
    const { needsReload, news } = await this.#compare(wanted, before);
    if (!needsReload) [this.#dueMs, this.#isBroken, this.#trialSize] = [undefined, false, Infinity];
    const trial = news.slice(0, this.#trialSize);
    this.#leftOut = new Set([...this.#refused.keys(), ...news.slice(this.#trialSize)]);
    this.#write(wanted);
    if (!needsReload) return true;
    this.#dueMs ??= Math.max(performance.now() + gatherMs, this.#earliestMs);
    if (performance.now() < this.#dueMs) return this.#isBroken;

    const after = await this.#reload(before);
    this.#isBroken = after.hasFailed && trial.length === 0;
    const [suspect] = trial;
    if (after.hasFailed && suspect !== undefined && trial.length === 1)
      this.#refused.set(suspect, performance.now());
    this.#trialSize = after.hasFailed && trial.length > 1 ? Math.floor(trial.length / 2) : Infinity;
    this.#earliestMs = performance.now() + (this.#isBroken ? retryMs : after.hasFailed ? 0 : pauseMs);
    this.#dueMs = undefined;
    if (after.hasFailed) {
      // Else the proxy's next start would fail too.
      this.#leftOut = new Set([...this.#leftOut, ...trial]);
      this.#write(wanted);
    }
    return !(await this.#compare(wanted, after)).needsReload || this.#isBroken;
  }

  /** `news`: the backends and certificates that a reload would read for the first time. */
  async #compare(wanted: Wanted, { current, old }: Processes) {
    if (current === undefined) throw new Error("it has no worker");
    const ask = this.#askOf(current);
    const worker = await readWorker(ask, this.#path("map"));
    this.servers = worker.servers;
    const isComing = ({ name }: Backend): boolean => !this.#isBroken && !this.#refused.has(name);
    const steps = stepsFor(wanted, worker, isComing);
    // The worker of a proxy that has started before the feeder has nothing to change.
    const isEmpty = worker.entries.size === 0;
    const unloaded = isEmpty ? wanted.certificates.slice(1) : await this.#load(ask, wanted);
    if (!isEmpty) await this.#take(ask, steps);
    this.homes = new Map([...steps.homes].map(([{ name }, home]) => [name, home]));
    // An old worker may end at any moment.
    this.#endedMs = new Map(
      [...this.#endedMs].filter(([, atMs]) => performance.now() - atMs < 10 * lingerMs),
    );
    await Promise.allSettled(old.map((pid) => this.#tendOld(this.#askOf(pid), wanted)));
    const isOpen = (name: string): boolean => !this.#refused.has(name);
    const files = unloaded.map(({ file }) => file);
    const names = wanted.backends.filter(({ name, isPlain }) => !isPlain && !worker.backends.has(name));
    return {
      needsReload:
        !worker.backends.has(wanted.frame.name) ||
        [...steps.lacking.map(({ name }) => name), ...files].some(isOpen),
      news: [...names.map(({ name }) => name), ...files].filter(isOpen),
    };
  }

  /** An old worker refuses each command about a server. It hands new requests on, and its sessions are cut one by one. */
  async #tendOld(ask: Ask, wanted: Wanted): Promise<void> {
    const map = this.#path("map");
    if ((await ask(`get map ${map} ${replacedKey}`)).includes("found=no"))
      await must(ask, `add map ${map} ${replacedKey} yes`);
    const ended = (await readServers(ask)).filter(
      ({ name, sessions }) => sessions > 0 && hasEnded(name, wanted),
    );
    const due = new Set<string>();
    for (const { name } of ended) {
      const atMs = this.#endedMs.get(name) ?? performance.now();
      this.#endedMs.set(name, atMs);
      if (performance.now() - atMs >= lingerMs) due.add(name);
    }
    if (due.size === 0) return;
    for (const [, id, server = ""] of (await ask("show sess")).matchAll(/^(0x\w+): .* srv=(\S+) /gm))
      if (due.has(server)) await ask(`shutdown session ${id}`);
  }

  /** One server that HAProxy refuses holds up no other step. */
  async #take(ask: Ask, { adding, entries, retiring, draining }: Steps): Promise<void> {
    const errors: unknown[] = [];
    const keep = (error: unknown) => void errors.push(error);
    for (const { text, expected } of adding) await must(ask, text, expected).catch(keep);
    if (entries !== undefined) await replaceMap(ask, this.#path("map"), entries);
    for (const { text, expected } of retiring) await must(ask, text, expected);
    this.#draining.begin(draining);
    if (errors.length > 0) throw errors[0];
  }

  /** A host's older certificate is served until it is deleted. Resolves with those that the socket does not take. */
  async #load(ask: Ask, { certificates }: Wanted): Promise<readonly Certificate[]> {
    const list = this.#path("certificates");
    const listed = await readCertificates(ask, list);
    const unloaded: Certificate[] = [];
    for (const certificate of certificates.slice(1).filter(({ file }) => !listed.has(file))) {
      const path = `${this.#directory}/${certificate.file}`;
      try {
        if (this.#refused.has(certificate.file) || certificate.pem.length > payloadMax)
          throw new Error("not tried");
        await must(ask, `new ssl cert ${path}`, /New empty|already exists/);
        // An empty line ends the payload.
        await must(
          ask,
          `set ssl cert ${path} <<\n${certificate.pem.trim().replace(/\s*\n\s*/g, "\n")}\n`,
          /Transaction/,
        );
        await must(ask, `commit ssl cert ${path}`, /Success/);
        await must(
          ask,
          `add ssl crt-list ${list} <<\n${listLine(this.#directory, certificate)}\n`,
          /Success/,
        );
      } catch {
        // There is one transaction at a time.
        await ask(`abort ssl cert ${path}`);
        unloaded.push(certificate);
      }
    }
    const needed = new Set(unloaded.map(({ file }) => hostOfFile(file)));
    const files = new Set(certificates.map(({ file }) => file));
    for (const file of [...listed]
      .slice(1)
      .filter((one) => !files.has(one) && !needed.has(hostOfFile(one)))) {
      await must(ask, `del ssl crt-list ${list} ${this.#directory}/${file}`, /deleted/);
      await ask(`del ssl cert ${this.#directory}/${file}`);
    }
    this.#loaded = [
      ...certificates.filter((one) => !unloaded.includes(one)),
      ...this.#loaded.filter(({ file }) => needed.has(hostOfFile(file))),
    ];
    return unloaded;
  }

  /** In 2.6 the answer comes before the work, and the socket refuses connections meanwhile. */
  async #reload(before: Processes): Promise<Processes> {
    await this.#master("reload").catch(() => {});
    for (const endMs = performance.now() + reloadMs; performance.now() < endMs; await sleep(10)) {
      const after = await readProcesses(this.#master).catch(() => undefined);
      if (after === undefined || after.reloads === before.reloads) continue;
      if (after.hasFailed || (after.current !== undefined && !after.old.includes(after.current)))
        return after;
    }
    throw new Error(`a reload has not ended within ${reloadMs / 1000} s`);
  }

  #write(wanted: Wanted): void {
    const files = filesOf(this.#directory, wanted, this.#leftOut, this.#loaded);
    const changed = [...files].filter(([name, text]) => this.#written.get(name) !== text);
    for (const [name, text] of changed) {
      writeWhole(this.#directory, name, text);
      this.#written.set(name, text);
    }
    if (!changed.some(([name]) => name === fileNames.certificates)) return;
    for (const name of readdirSync(this.#directory).filter(
      (one) => one.endsWith(".pem") && !files.has(one),
    )) {
      rmSync(`${this.#directory}/${name}`);
      this.#written.delete(name);
    }
  }

  #askOf(pid: number): Ask {
    return (command) => this.#master(`@!${pid} ${command}`);
  }

  #path(file: keyof typeof fileNames): string {
    return `${this.#directory}/${fileNames[file]}`;
  }
}
