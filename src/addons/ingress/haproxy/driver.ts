/**
 * Reconciles HAProxy with the desired state, through its runtime API if possible and otherwise with a reload.
 */
import { readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { sleep } from "../../../client/sleep.ts";
import type { IngressControllerStatus } from "../../../model/ingress/status.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { Backend, Certificate, DesiredState } from "../desired-state.ts";
import { TrafficCounter } from "../traffic-counter.ts";
import { fileNames, replacedKey } from "./configuration.ts";
import { Draining } from "./draining.ts";
import { filesOf, hostOfFile, listLine } from "./files.ts";
import {
  senderAt,
  sendChecked,
  readCertificates,
  readProcesses,
  readServers,
  readWorker,
  replaceMap,
  withFailing,
} from "./master.ts";
import type { SendCommand, Processes, ServerState } from "./master.ts";
import { hasEnded, lingerMs, stepsFor, type Steps } from "./steps.ts";

/** The debounce delay of a reload, and the minimum interval between two reloads. */
const reloadDebounceMs = 100;
const reloadIntervalMinMs = 1_000;
const reloadTimeoutMs = 60_000;
/**
 * Retry delays: `retryMs` after a failed reload that cannot be attributed to one site or certificate, and
 * `refusedMs` before a rejected site or certificate is tried again.
 */
const retryMs = 10_000;
const refusedMs = 300_000;
/** The largest payload that fits into HAProxy's command buffer. */
const payloadMax = 15_000;

/** Writes a file atomically, readable only by the proxy's user. */
export function writeAtomically(directory: string, name: string, text: string): void {
  writeFileSync(`${directory}/.new`, text, { mode: 0o600 });
  renameSync(`${directory}/.new`, `${directory}/${name}`);
}

export class Driver {
  readonly #directory: string;
  readonly #master: SendCommand;
  readonly #written = new Map<string, string>();
  /** The backends and certificate files that caused a reload to fail, with the time of the failure. */
  readonly #refused = new Map<string, number>();
  /**
   * The number of new backends and certificates to include in the next reload. Each failed reload halves this
   * number, to find the item that HAProxy rejects by bisection.
   */
  #trialSize = Infinity;
  #isBroken = false;
  /** Whether each old worker forwards new requests. Until then, it applies earlier restrictions to its connections. */
  #forwards = new Map<number, boolean>();
  #dueMs: number | undefined;
  #earliestMs = 0;
  #loaded: readonly Certificate[] = [];
  /** For each server of an old worker, the time at which its replica was first seen to be gone. */
  #endedMs = new Map<string, number>();
  #omitted: ReadonlySet<string> = new Set();
  readonly #draining = new Draining(() => readServers(this.send));
  readonly traffic = new TrafficCounter();
  fault: IngressControllerStatus["proxyFault"];
  /**
   * Maps the name of each desired backend to the name of the backend that handles its requests in the current
   * worker, such as a spare backend.
   */
  homes: ReadonlyMap<string, string> = new Map();
  /** The current worker's servers, as of the last reconcile. Empty while the proxy is unresponsive. */
  servers: readonly ServerState[] = [];

  constructor(directory: string) {
    this.#directory = directory;
    this.#master = senderAt(`${directory}/${fileNames.master}`);
  }

  /**
   * Sends a command to the current worker, addressed by PID. The relative address `@1` may not refer to that
   * worker after a failed reload.
   */
  readonly send: SendCommand = async (command) => {
    const { current } = await readProcesses(this.#master);
    if (current === undefined) throw new Error("HAProxy has no running worker process");
    return this.#senderFor(current)(command);
  };

  /** Returns whether HAProxy rejected the backend or certificate file with this name. */
  hasRefused(name: string): boolean {
    return this.#refused.has(name);
  }

  /** Resolves when the replicas that have left service so far are safe to stop. Never rejects. */
  drained(): Promise<void> {
    return this.#draining.done();
  }

  /**
   * Applies the desired state. Returns true once all parts of that state are in effect, except those that
   * HAProxy rejects. Returns false if the caller should call again soon with the latest state. Never rejects.
   */
  async reconcile(wanted: DesiredState): Promise<boolean> {
    try {
      const isApplied = await this.#reconcile(wanted);
      const message =
        "HAProxy rejected the new configuration and still serves the previous one; see its log for the reason";
      this.fault = this.#isBroken ? { kind: "reload", message } : undefined;
      return isApplied && this.#forwards.values().every(Boolean);
    } catch (error) {
      this.servers = [];
      this.fault = { kind: "silent", message: `HAProxy is not accepting changes: ${errorMessage(error)}` };
      return false;
    }
  }

  async #reconcile(wanted: DesiredState): Promise<boolean> {
    for (const [name, atMs] of this.#refused)
      if (performance.now() - atMs > refusedMs) this.#refused.delete(name);
    const before = await readProcesses(this.#master).catch((error: unknown) => {
      // Write the files anyway, for the proxy's next start.
      this.#write(wanted);
      throw error;
    });
    const { needsReload, news } = await this.#applyAtRuntime(wanted, before);
    if (!needsReload) [this.#dueMs, this.#isBroken, this.#trialSize] = [undefined, false, Infinity];
    const trial = news.slice(0, this.#trialSize);
    this.#omitted = new Set([...this.#refused.keys(), ...news.slice(this.#trialSize)]);
    this.#write(wanted);
    if (!needsReload) return true;
    this.#dueMs ??= Math.max(performance.now() + reloadDebounceMs, this.#earliestMs);
    if (performance.now() < this.#dueMs) return this.#isBroken;

    const after = await this.#reload(before);
    this.#isBroken = after.hasFailed && trial.length === 0;
    const [suspect] = trial;
    if (after.hasFailed && suspect !== undefined && trial.length === 1)
      this.#refused.set(suspect, performance.now());
    this.#trialSize = after.hasFailed && trial.length > 1 ? Math.floor(trial.length / 2) : Infinity;
    this.#earliestMs =
      performance.now() + (this.#isBroken ? retryMs : after.hasFailed ? 0 : reloadIntervalMinMs);
    this.#dueMs = undefined;
    if (after.hasFailed) {
      // Remove the backends and certificates of the failed reload from the files, or HAProxy would also fail
      // on its next start.
      this.#omitted = new Set([...this.#omitted, ...trial]);
      this.#write(wanted);
    }
    return !(await this.#applyAtRuntime(wanted, after)).needsReload || this.#isBroken;
  }

  /**
   * Applies all changes that need no reload. In the result, `news` lists the backends and certificates that a
   * reload would load for the first time.
   */
  async #applyAtRuntime(wanted: DesiredState, { current, old }: Processes) {
    if (current === undefined) throw new Error("HAProxy has no running worker process");
    const send = this.#senderFor(current);
    const worker = await readWorker(send, this.#path("map"));
    this.servers = withFailing(this.servers, worker.servers);
    const isComing = ({ name }: Backend): boolean => !this.#isBroken && !this.#refused.has(name);
    const steps = stepsFor(wanted, worker, isComing);
    this.traffic.record(current, worker.rows, steps.workerBackends);
    // A worker that started before the controller has only the bootstrap configuration, with no map or
    // backends for the runtime API to change.
    const isEmpty = worker.entries.size === 0;
    const unloaded = isEmpty ? wanted.certificates.slice(1) : await this.#load(send, wanted);
    if (!isEmpty) await this.#runSteps(send, steps);
    this.homes = new Map([...steps.workerBackends].map(([{ name }, workerBackend]) => [name, workerBackend]));
    // Forget old entries, then drain the old workers. An error is no fault (`allSettled`), because an old
    // worker may exit at any time.
    this.#endedMs = new Map(
      [...this.#endedMs].filter(([, atMs]) => performance.now() - atMs < 10 * lingerMs),
    );
    this.#forwards = new Map(old.map((pid) => [pid, this.#forwards.get(pid) ?? false]));
    await Promise.allSettled(old.map((pid) => this.#drainOldWorker(pid, wanted)));
    const isOpen = (name: string): boolean => !this.#refused.has(name);
    const files = unloaded.map(({ file }) => file);
    const names = wanted.backends.filter(({ name, isPlain }) => !isPlain && !worker.backends.has(name));
    return {
      needsReload:
        !worker.backends.has(wanted.base.name) ||
        [...steps.missing.map(({ name }) => name), ...files].some(isOpen),
      news: [...names.map(({ name }) => name), ...files].filter(isOpen),
    };
  }

  /**
   * Makes an old worker forward new requests to the current worker, and closes the old worker's sessions with
   * replicas that are gone. Sessions are closed individually, because an old worker rejects all commands that
   * act on a server.
   */
  async #drainOldWorker(pid: number, wanted: DesiredState): Promise<void> {
    const [send, map] = [this.#senderFor(pid), this.#path("map")];
    if ((await send(`get map ${map} ${replacedKey}`)).includes("found=no"))
      await sendChecked(send, `add map ${map} ${replacedKey} yes`);
    this.#forwards.set(pid, true);
    const ended = (await readServers(send)).filter(
      ({ name, sessions }) => sessions > 0 && hasEnded(name, wanted),
    );
    const due = new Set<string>();
    for (const { name } of ended) {
      const atMs = this.#endedMs.get(name) ?? performance.now();
      this.#endedMs.set(name, atMs);
      if (performance.now() - atMs >= lingerMs) due.add(name);
    }
    if (due.size === 0) return;
    for (const [, id, server = ""] of (await send("show sess")).matchAll(/^(0x\w+): .* srv=(\S+) /gm))
      if (due.has(server)) await send(`shutdown session ${id}`);
  }

  /**
   * Sends the runtime API commands of `Steps`. If HAProxy rejects a new server, the remaining commands still
   * run before the error is thrown.
   */
  async #runSteps(send: SendCommand, { adding, entries, retiring, draining }: Steps): Promise<void> {
    const errors: unknown[] = [];
    const keep = (error: unknown) => void errors.push(error);
    for (const { text, expected } of adding) await sendChecked(send, text, expected).catch(keep);
    if (entries !== undefined) await replaceMap(send, this.#path("map"), entries);
    for (const { text, expected } of retiring) await sendChecked(send, text, expected);
    this.#draining.begin(draining);
    if (errors.length > 0) throw errors[0];
  }

  /**
   * Loads certificates through the runtime API, and returns those that failed. A host's old certificate is
   * served until the new one is loaded.
   */
  async #load(send: SendCommand, { certificates }: DesiredState): Promise<readonly Certificate[]> {
    const list = this.#path("certificates");
    const listed = await readCertificates(send, list);
    const unloaded: Certificate[] = [];
    for (const certificate of certificates.slice(1).filter(({ file }) => !listed.has(file))) {
      const path = `${this.#directory}/${certificate.file}`;
      try {
        if (this.#refused.has(certificate.file) || certificate.pem.length > payloadMax)
          throw new Error("not tried");
        await sendChecked(send, `new ssl cert ${path}`, /New empty|already exists/);
        // An empty line ends the payload.
        await sendChecked(
          send,
          `set ssl cert ${path} <<\n${certificate.pem.trim().replace(/\s*\n\s*/g, "\n")}\n`,
          /Transaction/,
        );
        await sendChecked(send, `commit ssl cert ${path}`, /Success/);
        await sendChecked(
          send,
          `add ssl crt-list ${list} <<\n${listLine(this.#directory, certificate)}\n`,
          /Success/,
        );
      } catch {
        // Abort the failed transaction, because HAProxy allows only one certificate transaction at a time.
        await send(`abort ssl cert ${path}`);
        unloaded.push(certificate);
      }
    }
    const needed = new Set(unloaded.map(({ file }) => hostOfFile(file)));
    const files = new Set(certificates.map(({ file }) => file));
    for (const file of [...listed]
      .slice(1)
      .filter((one) => !files.has(one) && !needed.has(hostOfFile(one)))) {
      await sendChecked(send, `del ssl crt-list ${list} ${this.#directory}/${file}`, /deleted/);
      await send(`del ssl cert ${this.#directory}/${file}`);
    }
    this.#loaded = [
      ...certificates.filter((one) => !unloaded.includes(one)),
      ...this.#loaded.filter(({ file }) => needed.has(hostOfFile(file))),
    ];
    return unloaded;
  }

  /**
   * Reloads HAProxy and polls for the result. Polling is needed because HAProxy 2.6 responds before
   * reloading, and its socket refuses connections during the reload.
   */
  async #reload(before: Processes): Promise<Processes> {
    await this.#master("reload").catch(() => {});
    for (const endMs = performance.now() + reloadTimeoutMs; performance.now() < endMs; await sleep(10)) {
      const after = await readProcesses(this.#master).catch(() => undefined);
      if (after === undefined || after.reloads === before.reloads) continue;
      if (after.hasFailed || (after.current !== undefined && !after.old.includes(after.current)))
        return after;
    }
    throw new Error(`the HAProxy reload did not finish within ${reloadTimeoutMs / 1000} s`);
  }

  #write(wanted: DesiredState): void {
    const files = filesOf(this.#directory, wanted, this.#omitted, this.#loaded);
    const changed = [...files].filter(([name, text]) => this.#written.get(name) !== text);
    for (const [name, text] of changed) {
      writeAtomically(this.#directory, name, text);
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

  #senderFor(pid: number): SendCommand {
    return (command) => this.#master(`@!${pid} ${command}`);
  }

  #path(file: keyof typeof fileNames): string {
    return `${this.#directory}/${fileNames[file]}`;
  }
}
