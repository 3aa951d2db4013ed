/**
 * A simulated or recorded fleet, for tests of programs that read `/v1/watch`.
 *
 * A recording is gzipped text: a line `# STEP` for each step of its test, and after each read the watch lines
 * that it returned. `REWRITE=1` records again. `LONG=1` simulates every fleet, which checks that the agent
 * still agrees with the test.
 */
import { gunzipSync, gzipSync } from "node:zlib";
import { MusterClient } from "../src/client/muster-client.ts";
import { watchFleet } from "../src/client/streams/watch-fleet.ts";
import { isolate } from "../sim/workloads/exclusive.ts";
import type { WatchLine, WatchRequest } from "../src/model/watch/stream.ts";
import { createMemoryNode, type MemoryNode } from "./memory-node.ts";
import { isLong } from "./rounds.ts";

export interface WatchedFleetOptions {
  readonly nodes: number;
  /** The path of the recording. Without one the fleet is always simulated. */
  readonly recording?: string;
}

/**
 * Returns the new lines of a watch, up to the heartbeat that is `seconds` of virtual time after the latest
 * one.
 */
export type ReadWatch = (seconds: number) => Promise<readonly WatchLine[]>;

interface Step {
  readonly name: string;
  readonly lines: readonly WatchLine[];
}

/** One watch of a simulated fleet, which buffers the lines until the test reads them. */
class LiveWatch {
  readonly #lines: WatchLine[] = [];
  readonly #abort = new AbortController();
  readonly #receiving: Promise<void>;
  #beatMs = 0;
  #onBeat: () => void = () => {};

  constructor(node: MemoryNode, request: WatchRequest) {
    this.#receiving = this.#receive(new MusterClient(node.socketPath), request);
  }

  async read(seconds: number): Promise<readonly WatchLine[]> {
    const untilMs = Math.max(1, this.#beatMs + seconds * 1_000);
    while (this.#beatMs < untilMs)
      await Promise.race([this.#receiving, new Promise<void>((resolve) => (this.#onBeat = resolve))]);
    return this.#lines.splice(0);
  }

  async close(): Promise<void> {
    this.#abort.abort();
    await this.#receiving;
  }

  async #receive(client: MusterClient, request: WatchRequest): Promise<void> {
    let isSynced = false;
    for await (const line of watchFleet(client, request, { signal: this.#abort.signal })) {
      this.#lines.push(line);
      isSynced ||= "synced" in line;
      if (!isSynced || !("beat" in line)) continue;
      this.#beatMs = line.beat;
      this.#onBeat();
    }
  }
}

export class WatchedFleet {
  /** Undefined while a recording is replayed. */
  readonly #node: MemoryNode | undefined;
  readonly #recording: string | undefined;
  /** The steps that are left to replay, or those that the simulated fleet has taken. */
  readonly #steps: Step[];
  readonly #watches: (LiveWatch | undefined)[] = [];

  private constructor(node: MemoryNode | undefined, recording: string | undefined, steps: Step[]) {
    this.#node = node;
    this.#recording = recording;
    this.#steps = steps;
  }

  static async open({ nodes, recording }: WatchedFleetOptions): Promise<WatchedFleet> {
    const isRewrite = process.env["REWRITE"] === "1";
    if (recording === undefined || isRewrite || isLong)
      return new WatchedFleet(await createMemoryNode({ nodes }), isRewrite ? recording : undefined, []);
    return new WatchedFleet(undefined, recording, parseRecording(await Bun.file(recording).bytes()));
  }

  /** Runs a command, which must succeed. */
  async muster(words: string, input?: string): Promise<void> {
    await this.#step(
      `muster ${words}${input === undefined ? "" : ` <<< ${JSON.stringify(input)}`}`,
      async (node) => {
        const { code, errors } = await node.muster(words, input);
        if (code !== 0) throw new Error(`muster ${words} exited with ${code}: ${errors}`);
      },
    );
  }

  async powerOff(index: number): Promise<void> {
    await this.#step(`power off n${index}`, async ({ world }) => world.powerOff(world.node(index)));
  }

  /** Changes a block in each of the machine's copies of replicated volumes. */
  async damageCopies(index: number): Promise<void> {
    await this.#step(`damage the copies on n${index}`, async ({ world }) => {
      for (const { image } of world.node(index).disks.copies.values()) {
        image.write("data/file", "damaged");
        image.flush();
      }
    });
  }

  async powerOn(index: number): Promise<void> {
    await this.#step(`power on n${index}`, ({ world }) => world.startAgent(world.node(index)));
  }

  async cut(index: number): Promise<void> {
    await this.#step(`cut n${index} off`, async ({ world }) => isolate(world, world.node(index)));
  }

  async heal(): Promise<void> {
    await this.#step("heal", async ({ world }) => world.net.healAll());
  }

  /** Opens a watch at the first node. Its first read ends at the first heartbeat after `synced`. */
  watch(request: WatchRequest): ReadWatch {
    const live = this.#node === undefined ? undefined : new LiveWatch(this.#node, request);
    const name = `watch ${this.#watches.push(live)} of ${JSON.stringify(request)}`;
    return (seconds) => this.#step(`read ${seconds} s from ${name}`, async () => live?.read(seconds));
  }

  async close(): Promise<void> {
    if (this.#node === undefined) return;
    for (const watch of this.#watches) await watch?.close();
    await this.#node.close();
    if (this.#recording !== undefined) await Bun.write(this.#recording, formatRecording(this.#steps));
  }

  async #step(
    name: string,
    act: (node: MemoryNode) => Promise<readonly WatchLine[] | void>,
  ): Promise<readonly WatchLine[]> {
    if (this.#node !== undefined) {
      const lines = (await act(this.#node)) ?? [];
      this.#steps.push({ name, lines });
      return lines;
    }
    const step = this.#steps.shift();
    if (step?.name === name) return step.lines;
    throw new Error(`${this.#recording} does not continue with "${name}": record it again with REWRITE=1`);
  }
}

function formatRecording(steps: readonly Step[]): Uint8Array {
  const text = steps.flatMap(({ name, lines }) => [
    `# ${name}`,
    ...lines.map((line) => JSON.stringify(line)),
  ]);
  return gzipSync(`${text.join("\n")}\n`, { level: 9 });
}

function parseRecording(bytes: Uint8Array): Step[] {
  const [, ...blocks] = gunzipSync(bytes).toString().split(/^# /m);
  return blocks.map((block) => {
    const [name = "", ...lines] = block.trimEnd().split("\n");
    return { name, lines: lines.map((line) => JSON.parse(line) as WatchLine) };
  });
}
