/**
 * The real agent and its API over in-memory adapters, for testing code built on it. Its clock is virtual:
 * time advances in steps as soon as the agent is idle, so no test waits for a timer.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { lanLink, World, type Doubles, type WorldOptions } from "../sim/world/world.ts";
import { waitingProgram, type MemoryProgram } from "../src/adapters/runtimes/memory-machine.ts";
import { createApi, type Api, type ApiOptions } from "../src/server/server.ts";
import { runAgainst, type CliResult } from "../src/cli/testing/cli-harness.ts";
import { defined } from "../src/model/assert.ts";
import type { Agent } from "../src/node/agent.ts";
import { logDefaults } from "../src/node/log-options.ts";

/** For tests that slow the runtime down. Tests of `src/cli` may not import adapters. */
export { MemoryRuntime } from "../src/adapters/runtimes/memory-runtime.ts";

export interface MemoryNodeOptions {
  /** The number of machines in the fleet. Requests go to the first. */
  readonly nodes?: number;
  /** Images in the registry, in addition to `web`, `job` and `deaf`. */
  readonly images?: readonly string[];
  /** The CPU architecture of all machines. The default is amd64. */
  readonly architecture?: string;
  readonly viewSize?: number;
  /** Waits last for the whole trial of a new version, which test/preload.ts otherwise shortens. */
  readonly hasFullTrial?: boolean;
  readonly doubles?: Doubles;
  readonly capacity?: WorldOptions["capacity"];
  /** Additional listeners of the API, besides its socket. */
  readonly listen?: Omit<ApiOptions, "socketPath">;
}

export interface MemoryNode {
  readonly agent: Agent;
  readonly api: Api;
  readonly socketPath: string;
  /** A temporary directory that is removed with the node. */
  readonly directory: string;
  /** The simulated machines of the fleet. */
  readonly world: World;
  /** Runs a command line, split at spaces, with optional stdin. */
  muster(words: string, input?: string): Promise<CliResult>;
  close(): Promise<void>;
}

/** The virtual time of one step. External input is processed between steps. */
const stepMs = 20;

export async function createMemoryNode(options: MemoryNodeOptions = {}): Promise<MemoryNode> {
  const { nodes = 1, images = [], doubles = {}, listen = {} } = options;
  const world = new World({
    seed: 1,
    nodes,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
    programOf,
    doubles,
    ...(options.viewSize && { viewSize: options.viewSize }),
    capacity: options.capacity,
    testTrialMs: options.hasFullTrial ? undefined : Number(process.env["TEST_MUSTER_TRIAL_MS"]) || undefined,
  });
  for (const name of ["deaf", ...images])
    world.registry.publish(name, {
      entrypoint: [`/${name}`],
      command: [],
      env: [],
      workingDirectory: "/",
      user: "",
    });
  if (options.architecture !== undefined)
    for (const one of world.nodes) one.architecture = options.architecture;
  await world.boot();
  const end = new AbortController();
  const passing = (async () => {
    while (!end.signal.aborted) {
      await world.run(stepMs);
      await new Promise<void>((resolve) => setTimeout(resolve, 0));
    }
  })();
  const agent = defined(world.node(1).agent, "the first node's agent");
  const directory = mkdtempSync(join(tmpdir(), "muster-node-"));
  const socketPath = join(directory, "muster.sock");
  const api = await createApi(agent, { ...listen, socketPath });
  const close = async (): Promise<void> => {
    await api.close(0);
    end.abort();
    await passing;
    await world.close();
    rmSync(directory, { recursive: true });
    if (world.failures.length > 0) throw new Error(world.failures.join("\n"));
  };
  const muster = (words: string, input?: string) => runAgainst(socketPath, words.split(" "), input);
  return { agent, api, socketPath, directory, world, muster, close };
}

/**
 * Returns the simulated behaviour of a program that exists in every container:
 * - `cat` echoes stdin, and `exit 3` exits with 3.
 * - `flood 9` prints nine bytes, and `fatal 9` prints nine red lines and fails.
 * - `/job 3` is an image's program that works briefly and exits with 3.
 * - `/crash-after 3000` is an image's program that fails after 3 s.
 * - `/deaf` is an image's program that only SIGKILL stops.
 *
 * Other programs of images print hello and wait. Nothing else can be run.
 */
function programOf([program = "", argument]: readonly string[]): MemoryProgram {
  const ends = { ...waitingProgram, endsAfterMs: 0 };
  if (program === "cat") return { ...waitingProgram, echoesInput: true };
  if (program === "cat-and-exit") return { ...waitingProgram, echoesInput: true, exitCode: Number(argument) };
  if (program === "exit") return { ...ends, exitCode: Number(argument) };
  if (program === "flood")
    return { ...ends, output: [{ stream: "stdout", text: "x".repeat(Number(argument) - 1) }] };
  if (program === "/job") return { ...ends, endsAfterMs: 100, exitCode: Number(argument ?? 0) };
  if (program === "/crash-after") return { ...ends, endsAfterMs: Number(argument), exitCode: 1 };
  if (program === "fatal") {
    const texts = Array.from({ length: Number(argument) }, (_, at) => `\u001b[31mFATAL\u001b[0m\b${at + 1}`);
    return { ...ends, exitCode: 1, output: texts.map((text) => ({ stream: "stderr", text })) };
  }
  if (!program.startsWith("/")) return { ...waitingProgram, exists: false };
  return {
    ...waitingProgram,
    ignoresSignals: program === "/deaf",
    echoesInput: program !== "/deaf",
    output: [
      { stream: "stdout", text: "hello" },
      { stream: "stderr", text: "oops \u{1f600}" },
    ],
  };
}
