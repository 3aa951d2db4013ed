/**
 * Stores crash output: the last log lines of container runs that failed on this node, kept after the
 * containers are removed. Logs may contain secrets, so the lines stay on this node, encrypted like secret
 * files. The lines never enter a cohort's Raft log, a snapshot or a backup.
 */
import type { PromiseEntryView, HeldContainer } from "../../../core/supervisor/protocol.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { LogLine } from "../../../model/container/log-line.ts";
import type { DeploymentId, PromiseId } from "../../../model/ids.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { ContainerRuntime } from "../../../ports/container-runtime.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { Store, StoreWrite } from "../../../ports/store.ts";
import { encode, jsonAs } from "../../../wire/encoding/codec.ts";
import {
  storedCrashOutputSchema,
  type StoredCrashOutput,
  type CrashOutputResponse,
  type CrashOutputRequest,
} from "../../../wire/rpc/crash-output.ts";
import { logLinesSchema } from "../../../wire/rpc/streams.ts";
import type { FileSeal } from "../../identity/file-seal.ts";
import { Ages } from "../../turn/ages.ts";
import { readableRecords } from "../../turn/stored-records.ts";

export interface CrashOutputPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly store: Store;
  readonly runtime: ContainerRuntime;
  readonly seal: FileSeal;
  readonly cohortRecordOf: (deployment: DeploymentId) => Promise<CohortRecord | undefined>;
}

const linesMax = 100;
/** Limits in characters, for one line and for all lines of a run. */
const lineLengthMax = 1_000;
const lengthMax = 16_000;
/**
 * Limits on the number of containers with saved output, per version of a deployment and in total. The oldest
 * output is dropped first.
 */
const ofVersionMax = 8;
const keptMax = 128;
const keptMs = 7 * 24 * 3_600_000;
/** Timeout for reading the lines. It is short because the container is not restarted until the read ends. */
const readTimeoutMs = 2_000;
/**
 * Interval at which the fleet's directory is polled for deleted deployments. Polling is needed because a node
 * that only stores a deployment's crash output is not notified of the deletion.
 */
const sweepIntervalMs = 3_600_000;

type Origin = Omit<StoredCrashOutput, "atMs" | "sealed">;

export class CrashOutput {
  readonly #ports: CrashOutputPorts;
  /** The saved output, oldest first. */
  readonly #kept = new Map<string, StoredCrashOutput>();
  readonly #readings = new Map<PromiseId, Promise<void>>();
  readonly #ages: Ages;
  #cancelSweep: (() => void) | undefined;
  #isClosed = false;

  constructor(ports: CrashOutputPorts) {
    this.#ports = ports;
    this.#ages = new Ages(ports, "crash-output");
  }

  async start(): Promise<void> {
    const stored = await readableRecords(this.#ports, "last-words", storedCrashOutputSchema);
    for (const [key, output] of [...stored].toSorted(([, a], [, b]) => a.atMs - b.atMs))
      this.#kept.set(key, output);
    this.#scheduleSweep();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelSweep?.();
  }

  /** Saves a container's last log lines, replacing the lines saved from the container's earlier run. */
  keep(view: PromiseEntryView, { name, id }: Pick<HeldContainer, "name" | "id">): void {
    const promise = view.terms.id;
    const reading: Promise<void> = Promise.resolve(this.#readings.get(promise))
      .then(() => this.#keep(originOf(view, name), id))
      .finally(() => this.#readings.get(promise) === reading && this.#readings.delete(promise));
    this.#readings.set(promise, reading);
  }

  /**
   * Returns the pending read of a promise's logs, if any. The promise's containers must not be removed until
   * the read completes.
   */
  reading(promise: PromiseId): Promise<void> | undefined {
    return this.#readings.get(promise);
  }

  /**
   * Returns the latest crash output that matches the request. If the request names a template, first checks
   * the running containers in `held`, because an update also fails if a replica runs but never becomes ready.
   */
  async respond(
    request: CrashOutputRequest,
    held: readonly PromiseEntryView[],
  ): Promise<CrashOutputResponse> {
    await Promise.all(this.#readings.values());
    for (const view of request.templateHash === undefined ? [] : held)
      for (const { name, id } of view.containers) {
        const reported = view.report.containers.find((one) => one.name === name);
        if (reported?.phase !== "running" || reported.ready || !matches(originOf(view, name), request))
          continue;
        const lines = await this.#read(id, 0);
        if (lines.length > 0) return { words: { replica: view.terms.replica, atMs: this.#wallMs(), lines } };
      }
    const output = [...this.#kept.values()].findLast((one) => matches(one, request));
    const lines = this.#decrypt(output);
    if (output === undefined || lines.length === 0) return {};
    return { words: { replica: output.replica, atMs: output.atMs, lines } };
  }

  /**
   * Deletes expired output and the output of deleted deployments. `only` limits the sweep to one deployment.
   */
  async sweep(only?: DeploymentId): Promise<void> {
    const expired = await this.#ages.olderThan(keptMs, [...this.#kept.values()], (one) => ({
      key: keyOf(one),
      atMs: one.atMs,
    }));
    for (const deployment of new Set([...this.#kept.values()].map((one) => one.deployment))) {
      if (only !== undefined && deployment !== only) continue;
      const record = await this.#ports.cohortRecordOf(deployment).catch(() => undefined);
      const isOver = (one: StoredCrashOutput): boolean =>
        expired.includes(one) ||
        (record !== undefined &&
          (record.epoch > one.epoch || (record.epoch === one.epoch && record.deleted)));
      const over = [...this.#kept.values()].filter((one) => one.deployment === deployment && isOver(one));
      this.#commit(this.#drop(over));
    }
  }

  async #keep(origin: Origin, containerId: string): Promise<void> {
    const key = keyOf(origin);
    const before = this.#kept.get(key);
    // A run's log begins with the lines of earlier runs, so skip the lines that were saved before.
    const known = before?.promise === origin.promise ? this.#decrypt(before).at(-1) : undefined;
    const lines = await this.#read(containerId, known === undefined ? 0 : known.atMs + 1);
    if (lines.length === 0) return;
    const output = {
      ...origin,
      atMs: this.#wallMs(),
      sealed: this.#ports.seal.seal(JSON.stringify(lines), key),
    };
    this.#kept.delete(key);
    this.#kept.set(key, output);
    const { deployment, epoch, templateHash } = origin;
    const ofVersion = [...this.#kept.values()].filter((one) =>
      matches(one, { deployment, epoch, templateHash }),
    );
    this.#commit([
      ...this.#drop(ofVersion.slice(0, -ofVersionMax)),
      ...this.#drop([...this.#kept.values()].slice(0, -keptMax)),
      { kind: "put", table: "last-words", key, value: encode(output) },
    ]);
    this.#scheduleSweep();
  }

  /** Reads a container's last lines. Never rejects; unreadable lines are skipped. */
  async #read(containerId: string, sinceMs: number): Promise<LogLine[]> {
    const { clock, logger, runtime } = this.#ports;
    const abort = new AbortController();
    const cancel = clock.at(clock.now() + readTimeoutMs, () => abort.abort());
    const lines: LogLine[] = [];
    try {
      for await (const line of runtime.logs(containerId, {
        follow: false,
        tail: linesMax,
        signal: abort.signal,
      }))
        if (line.atMs >= sinceMs)
          lines.push({ ...line, text: line.text.slice(0, lineLengthMax).toWellFormed() });
    } catch (error) {
      logger.debug("failed to read crash output", { containerId, error: String(error) });
    }
    cancel();
    let length = 0;
    return lines.slice(lines.findLastIndex(({ text }) => (length += text.length) > lengthMax) + 1);
  }

  #decrypt(output: StoredCrashOutput | undefined): LogLine[] {
    const json = output === undefined ? undefined : this.#ports.seal.open(output.sealed);
    return json === undefined ? [] : jsonAs(logLinesSchema, json);
  }

  #drop(all: readonly StoredCrashOutput[]): readonly StoreWrite[] {
    const keys = all.map(keyOf);
    for (const key of keys) this.#kept.delete(key);
    return keys.map((key) => ({ kind: "delete", table: "last-words", key }));
  }

  /**
   * On a nearly full disk, the lines are kept only in memory, so that the remaining space is left for the
   * promise table.
   */
  #commit(all: readonly StoreWrite[]): void {
    const { store, logger } = this.#ports;
    if (all.length === 0 || this.#isClosed) return;
    const writes = store.hasFreeSpace() ? all : all.filter(({ kind }) => kind === "delete");
    store
      .commit(writes)
      .catch((error: unknown) => logger.debug("failed to store crash output", { error: String(error) }));
  }

  #scheduleSweep(): void {
    if (this.#cancelSweep !== undefined || this.#kept.size === 0 || this.#isClosed) return;
    const { clock } = this.#ports;
    this.#cancelSweep = clock.at(clock.now() + sweepIntervalMs, () => {
      this.#cancelSweep = undefined;
      void this.sweep().then(() => this.#scheduleSweep());
    });
  }

  #wallMs(): number {
    return Math.round(this.#ports.clock.wallMs());
  }
}

function originOf({ terms, cohort }: PromiseEntryView, container: string): Origin {
  const { deployment, templateHash, replica, id: promise } = terms;
  return {
    deployment,
    epoch: Math.max(terms.epoch, cohort.epoch),
    templateHash,
    replica,
    container,
    promise,
  };
}

function keyOf({ deployment, templateHash, replica, container }: Origin): string {
  return `${deployment}/${templateHash}/${replica}/${container}`;
}

/**
 * Returns whether saved output matches the query. The epoch distinguishes a deployment from a deleted
 * deployment with the same name.
 */
function matches(origin: Origin, query: CrashOutputRequest): boolean {
  const fields = ["deployment", "epoch", "templateHash", "replica", "container"] as const;
  return fields.every((field) => query[field] === undefined || query[field] === origin[field]);
}
