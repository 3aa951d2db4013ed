/**
 * Stores the output of job attempts on this node. The output outlives the container, for as long as the job
 * retains the run. Output may contain secrets, so it is encrypted like secret files.
 */
import type { PromiseEntryView } from "../../../core/supervisor/protocol.ts";
import type { LogLine } from "../../../model/container/log-line.ts";
import type { PromiseId } from "../../../model/ids.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import type { StoreWrite } from "../../../ports/store.ts";
import { encode, jsonAs } from "../../../wire/encoding/codec.ts";
import {
  keptOutputSchema,
  type HeldTry,
  type KeptOutput,
  type RunKey,
} from "../../../wire/rpc/run-outputs.ts";
import { logLinesSchema } from "../../../wire/rpc/streams.ts";
import { readableRecords } from "../../turn/stored-records.ts";
import type { CrashOutputPorts } from "./crash-output.ts";

/** Size limits for one run and for all runs on this node. The oldest lines are dropped first. */
export const runBytesMax = 1024 * 1024;
const allBytesMax = 256 * runBytesMax;
const outputsMax = 8_192;
/** The overhead counted for each line, in addition to its text. */
const lineBytes = 16;
/** Timeout for reading the output. The container is not removed until the read ends. */
const readTimeoutMs = 10_000;

export class RunOutputs {
  readonly #ports: Omit<CrashOutputPorts, "cohortRecordOf">;
  /** The metadata of the saved outputs, oldest first. */
  readonly #kept = new Map<string, KeptOutput>();
  #onKept: (output: KeptOutput) => void = () => {};

  constructor(ports: Omit<CrashOutputPorts, "cohortRecordOf">) {
    this.#ports = ports;
  }

  async start(): Promise<void> {
    const stored = await readableRecords(this.#ports, "run-outputs", keptOutputSchema);
    for (const [key, output] of [...stored].toSorted(([, a], [, b]) => a.atMs - b.atMs))
      this.#kept.set(key, output);
  }

  all(): readonly KeptOutput[] {
    return [...this.#kept.values()];
  }

  onKept(listener: (output: KeptOutput) => void): void {
    this.#onKept = listener;
  }

  /**
   * Saves a container's output before the container is removed, and resolves once the output is durable.
   * Never rejects, because the container must be removed even if its output cannot be saved.
   */
  async keep(terms: PromiseTerms, container: string, containerId: string): Promise<void> {
    const { clock, logger, seal, store } = this.#ports;
    const { run, deployment, namespace, name } = terms;
    const held = heldTryOf(terms);
    if (run === undefined || held === undefined || !store.hasFreeSpace()) return;
    try {
      const { lines, ...size } = await this.#read(containerId);
      const output: KeptOutput = {
        deployment,
        namespace,
        name,
        number: run.number,
        dueMs: run.dueMs,
        container,
        ...held,
        ...size,
        isMain: container === mainContainer(terms.template).name,
        atMs: Math.round(clock.wallMs()),
      };
      const key = keyOf(output);
      const sealed = Buffer.from(seal.seal(JSON.stringify(lines), key));
      await store.commit([
        { kind: "put", table: "run-outputs", key, value: encode(output) },
        { kind: "put", table: "run-lines", key, value: sealed },
      ]);
      this.#kept.set(key, output);
      const ofRun = this.all().filter((one) => isOfRun(one, output));
      await this.drop(overflowOf(ofRun, runBytesMax));
      await this.drop([...overflowOf(this.all(), allBytesMax), ...this.all().slice(0, -outputsMax)]);
      this.#onKept(output);
    } catch (error) {
      logger.debug("failed to save the output of a job attempt", { containerId, error: String(error) });
    }
  }

  /** Returns a run's attempts on this node: the saved ones, and the active ones among `held`. */
  tries(key: RunKey, held: readonly PromiseEntryView[]): readonly HeldTry[] {
    const active = held.flatMap(({ terms }) =>
      terms.run !== undefined && isOfRun({ ...terms.run, deployment: terms.deployment }, key)
        ? (heldTryOf(terms) ?? [])
        : [],
    );
    const all = [...active, ...this.all().filter((one) => isOfRun(one, key))];
    return [...Map.groupBy(all, ({ promise }) => promise).values()].flatMap(([first, ...rest]) => {
      if (first === undefined) return [];
      const { promise, replica, completion } = first;
      const isCut = [first, ...rest].some((one) => one.isCut);
      return { promise, replica, completion, try: first.try, isCut, isOver: !active.includes(first) };
    });
  }

  /**
   * Returns the saved lines of a container. Defaults to the first container that is not an init container.
   */
  async lines(promise: PromiseId, container: string | undefined): Promise<readonly LogLine[]> {
    const output = this.all().find(
      (one) =>
        one.promise === promise && (container === undefined ? one.isMain : one.container === container),
    );
    const sealed = output === undefined ? undefined : await this.#ports.store.get("run-lines", keyOf(output));
    const json = sealed === undefined ? undefined : this.#ports.seal.open(Buffer.from(sealed).toString());
    return json === undefined ? [] : jsonAs(logLinesSchema, json);
  }

  async drop(outputs: readonly KeptOutput[]): Promise<void> {
    const keys = outputs.map(keyOf);
    if (keys.length === 0) return;
    const writes = keys.flatMap((key): readonly StoreWrite[] => [
      { kind: "delete", table: "run-outputs", key },
      { kind: "delete", table: "run-lines", key },
    ]);
    await this.#ports.store.commit(writes);
    for (const key of keys) this.#kept.delete(key);
  }

  async #read(containerId: string): Promise<{ lines: readonly LogLine[]; bytes: number; isCut: boolean }> {
    const { clock, runtime } = this.#ports;
    const abort = new AbortController();
    const cancel = clock.at(clock.now() + readTimeoutMs, () => abort.abort());
    const weigh = (line: LogLine | undefined): number => Buffer.byteLength(line?.text ?? "") + lineBytes;
    const range = { follow: false, tail: runBytesMax / lineBytes + 1, signal: abort.signal };
    const lines: (LogLine | undefined)[] = [];
    let [first, bytes] = [0, 0];
    try {
      for await (const line of runtime.logs(containerId, range)) {
        lines.push(line);
        for (bytes += weigh(line); bytes > runBytesMax; first += 1) {
          bytes -= weigh(lines[first]);
          lines[first] = undefined;
        }
      }
    } finally {
      cancel();
    }
    return { lines: lines.filter((line) => line !== undefined), bytes, isCut: first > 0 };
  }
}

function heldTryOf({ id: promise, replica, run }: PromiseTerms): Omit<HeldTry, "isOver"> | undefined {
  return run && { promise, replica, completion: run.completion, try: run.try, isCut: false };
}

function keyOf({ promise, container }: KeptOutput): string {
  return `${promise}/${container}`;
}

function isOfRun(one: RunKey, other: RunKey): boolean {
  return one.deployment === other.deployment && one.number === other.number && one.dueMs === other.dueMs;
}

/** Returns the oldest outputs that must be dropped for the rest to fit in `bytesMax`. */
function overflowOf(outputs: readonly KeptOutput[], bytesMax: number): readonly KeptOutput[] {
  let sum = 0;
  return outputs.slice(0, outputs.findLastIndex(({ bytes }) => (sum += bytes) > bytesMax) + 1);
}
