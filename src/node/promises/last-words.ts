/**
 * What runs that failed on this node wrote last, kept beyond their containers. A program may write secrets, so the lines stay where they
 * were written, sealed as secret files are: no cohort's log, snapshot or backup has them.
 */
import type { BookView, HeldContainer } from "../../core/keeper/messages.ts";
import type { Charter } from "../../model/charter.ts";
import type { LogLine } from "../../model/container/log-line.ts";
import type { DeploymentId, PromiseId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ContainerRuntime } from "../../ports/container-runtime.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Store, StoreWrite } from "../../ports/store.ts";
import { encode, jsonAs } from "../../wire/codec.ts";
import {
  keptWordsSchema,
  type KeptWords,
  type LastWordsAnswer,
  type LastWordsQuestion,
} from "../../wire/last-words.ts";
import { logLinesSchema } from "../../wire/stream-headers.ts";
import type { FileSeal } from "../identity/file-seal.ts";
import { readableRecords } from "../turn/stored-records.ts";

export interface LastWordsPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly store: Store;
  readonly runtime: ContainerRuntime;
  readonly seal: FileSeal;
  readonly charterOf: (deployment: DeploymentId) => Promise<Charter | undefined>;
}

const linesMax = 100;
/** In characters. */
const lineLengthMax = 1_000;
const lengthMax = 16_000;
/** Containers of one version, and all together; the oldest go first. */
const ofVersionMax = 8;
const keptMax = 128;
const keptMs = 7 * 24 * 3_600_000;
/** The next run waits for the reading. */
const readingMsMax = 2_000;
/** A node that has nothing else of a deployment is not told of its deletion, and asks. */
const sweepPauseMs = 3_600_000;

type Origin = Omit<KeptWords, "atMs" | "sealed">;

export class LastWords {
  readonly #ports: LastWordsPorts;
  /** Oldest first. */
  readonly #kept = new Map<string, KeptWords>();
  readonly #readings = new Map<PromiseId, Promise<void>>();
  #cancelSweep: (() => void) | undefined;
  #isClosed = false;

  constructor(ports: LastWordsPorts) {
    this.#ports = ports;
  }

  async start(): Promise<void> {
    const stored = await readableRecords(this.#ports, "last-words", keptWordsSchema);
    for (const [key, words] of [...stored].toSorted(([, a], [, b]) => a.atMs - b.atMs))
      this.#kept.set(key, words);
    this.#sweepLater();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelSweep?.();
  }

  /** In the place of what an earlier run of this container wrote. */
  keep(view: BookView, { name, id }: Pick<HeldContainer, "name" | "id">): void {
    const promise = view.terms.id;
    const reading: Promise<void> = Promise.resolve(this.#readings.get(promise))
      .then(() => this.#keep(originOf(view, name), id))
      .finally(() => this.#readings.get(promise) === reading && this.#readings.delete(promise));
    this.#readings.set(promise, reading);
  }

  /** Until it is over no container of the promise may be taken away; undefined when nothing is being read. */
  reading(promise: PromiseId): Promise<void> | undefined {
    return this.#readings.get(promise);
  }

  /** A version may have failed by a replica that still runs and is not ready: `held` are looked at for these. */
  async answer(question: LastWordsQuestion, held: readonly BookView[]): Promise<LastWordsAnswer> {
    await Promise.all(this.#readings.values());
    for (const view of question.templateHash === undefined ? [] : held)
      for (const { name, id } of view.containers) {
        const told = view.report.containers.find((one) => one.name === name);
        if (told?.phase !== "running" || told.ready || !fits(originOf(view, name), question)) continue;
        const lines = await this.#read(id, 0);
        if (lines.length > 0) return { words: { replica: view.terms.replica, atMs: this.#wallMs(), lines } };
      }
    const words = [...this.#kept.values()].findLast((one) => fits(one, question));
    const lines = this.#opened(words);
    if (words === undefined || lines.length === 0) return {};
    return { words: { replica: words.replica, atMs: words.atMs, lines } };
  }

  /** Drops what is old, and what is of a deployment that is deleted: of this one, or of all. */
  async sweep(only?: DeploymentId): Promise<void> {
    for (const deployment of new Set([...this.#kept.values()].map((one) => one.deployment))) {
      if (only !== undefined && deployment !== only) continue;
      const charter = await this.#ports.charterOf(deployment).catch(() => undefined);
      const isOver = ({ epoch, atMs }: KeptWords): boolean =>
        this.#wallMs() - atMs > keptMs ||
        (charter !== undefined && (charter.epoch > epoch || (charter.epoch === epoch && charter.deleted)));
      const over = [...this.#kept.values()].filter((one) => one.deployment === deployment && isOver(one));
      this.#commit(this.#drop(over));
    }
  }

  async #keep(origin: Origin, containerId: string): Promise<void> {
    const key = keyOf(origin);
    const before = this.#kept.get(key);
    // The log of a run begins with those of the runs before it.
    const known = before?.promise === origin.promise ? this.#opened(before).at(-1) : undefined;
    const lines = await this.#read(containerId, known === undefined ? 0 : known.atMs + 1);
    if (lines.length === 0) return;
    const words = {
      ...origin,
      atMs: this.#wallMs(),
      sealed: this.#ports.seal.seal(JSON.stringify(lines), key),
    };
    this.#kept.delete(key);
    this.#kept.set(key, words);
    const { deployment, epoch, templateHash } = origin;
    const ofVersion = [...this.#kept.values()].filter((one) =>
      fits(one, { deployment, epoch, templateHash }),
    );
    this.#commit([
      ...this.#drop(ofVersion.slice(0, -ofVersionMax)),
      ...this.#drop([...this.#kept.values()].slice(0, -keptMax)),
      { kind: "put", table: "last-words", key, value: encode(words) },
    ]);
    this.#sweepLater();
  }

  /** Never rejects: what cannot be read is not kept. */
  async #read(containerId: string, sinceMs: number): Promise<LogLine[]> {
    const { clock, logger, runtime } = this.#ports;
    const abort = new AbortController();
    const cancel = clock.at(clock.now() + readingMsMax, () => abort.abort());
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
      logger.debug("last lines are not read", { containerId, error: String(error) });
    }
    cancel();
    let length = 0;
    return lines.slice(lines.findLastIndex(({ text }) => (length += text.length) > lengthMax) + 1);
  }

  #opened(words: KeptWords | undefined): LogLine[] {
    const json = words === undefined ? undefined : this.#ports.seal.open(words.sealed);
    return json === undefined ? [] : jsonAs(logLinesSchema, json);
  }

  #drop(all: readonly KeptWords[]): readonly StoreWrite[] {
    const keys = all.map(keyOf);
    for (const key of keys) this.#kept.delete(key);
    return keys.map((key) => ({ kind: "delete", table: "last-words", key }));
  }

  /** On a disk that is nearly full the lines last as long as this agent: what is left there is the book's. */
  #commit(all: readonly StoreWrite[]): void {
    const { store, logger } = this.#ports;
    if (all.length === 0 || this.#isClosed) return;
    const writes = store.hasRoom() ? all : all.filter(({ kind }) => kind === "delete");
    store
      .commit(writes)
      .catch((error: unknown) => logger.debug("last lines are not stored", { error: String(error) }));
  }

  #sweepLater(): void {
    if (this.#cancelSweep !== undefined || this.#kept.size === 0 || this.#isClosed) return;
    const { clock } = this.#ports;
    this.#cancelSweep = clock.at(clock.now() + sweepPauseMs, () => {
      this.#cancelSweep = undefined;
      void this.sweep().then(() => this.#sweepLater());
    });
  }

  #wallMs(): number {
    return Math.round(this.#ports.clock.wallMs());
  }
}

function originOf({ terms, cohort }: BookView, container: string): Origin {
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

/** A deployment that takes the name of a deleted one has another epoch. */
function fits(origin: Origin, asked: LastWordsQuestion): boolean {
  const fields = ["deployment", "epoch", "templateHash", "replica", "container"] as const;
  return fields.every((field) => asked[field] === undefined || asked[field] === origin[field]);
}
