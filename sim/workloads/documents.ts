/** A fault-injection workload for documents, with partitions that last long enough for recovery on each side. */
import { createRng, type Rng } from "../../src/core/rng.ts";
import { ProblemError } from "../../src/model/problems/problem.ts";
import type { Agent } from "../../src/node/agent.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { documentCohortName } from "../../src/wire/encoding/digest.ts";
import { lanLink, World } from "../world/world.ts";
import { injectFault } from "./exclusive.ts";
import { repairAll } from "./stores.ts";
import { awaitVoters } from "../checkers/voters.ts";
import { HistoryChecker } from "../checkers/history.ts";
import { checkDeadline } from "../checkers/deadline.ts";

const namespace = "default";
/** Too large for a cohort record. */
const padding = " ".repeat(130 * 1024);
const absent = "not-found";

/** The writer of one document, which sends one request at a time. */
class Writer {
  readonly name: string;
  acknowledged = absent;
  /** The writes without an acknowledgement, which may take effect at any time. */
  readonly unconfirmed = new Set<string>();
  #count = 0;
  #busyAgent: Agent | undefined;

  constructor(name: string) {
    this.name = name;
  }

  async write(world: World, rng: Rng): Promise<void> {
    const receiver = world.live[rng.int(Math.max(1, world.live.length))];
    if (receiver?.agent === undefined || world.live.some((node) => node.agent === this.#busyAgent)) return;
    const { agent } = receiver;
    const key = { namespace, name: this.name };
    const requestId = `${this.name}${++this.#count}`;
    const text = this.name === "deleted" && rng.int(3) === 0 ? absent : requestId;
    const isLarge = this.name === "large" || (this.name === "mixed" && rng.int(2) === 0);
    const wasUnconfirmed = this.unconfirmed.has(text);
    this.unconfirmed.add(text);
    this.#busyAgent = agent;
    try {
      const response =
        text === absent
          ? agent.documents.delete(key, { requestId })
          : agent.documents.put({ ...key, content: isLarge ? text + padding : text }, { requestId });
      void checkDeadline(world, receiver, requestId, response);
      const written = await response;
      world.trace(`write ${requestId} ${text} ${JSON.stringify(written)}`);
      if (!written.ok || !written.value.changed || this.#busyAgent !== agent) return;
      this.acknowledged = text;
      if (!wasUnconfirmed) this.unconfirmed.delete(text);
    } catch (error) {
      const isAlive = world.live.some((node) => node.agent === agent);
      if (isAlive && !(error instanceof ProblemError)) world.failures.push(String(error));
    } finally {
      if (this.#busyAgent === agent) this.#busyAgent = undefined;
    }
  }
}

/** Returns each distinct result of reading the document on all nodes. */
async function readEverywhere(world: World, name: string): Promise<readonly string[]> {
  const results = new Set<string>();
  for (const { documents } of world.live.flatMap(({ agent }) => agent ?? [])) {
    const read = await world.settle(documents.get({ namespace, name }), 30_000);
    const list = await world.settle(documents.list(namespace), 30_000);
    results.add(read?.ok === true ? read.value.content.trim() : (read?.error.code ?? "no response"));
    if (list?.some((one) => one.name === name) !== read?.ok) results.add("a list that disagrees");
  }
  return [...results];
}

/**
 * Runs one simulation and returns its problems. In the end, all nodes must agree on each document, and must
 * have the last acknowledged write unless an agent has logged that a change was discarded.
 */
export async function documentStorm(seed: number, log: string[] = []): Promise<readonly string[]> {
  const rng = createRng(seed * 7_907);
  const world = new World({
    seed,
    nodes: [3, 5, 2, 4, 7][seed % 5] ?? 3,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
    recoverAfterMs: 3_000,
    trace: (line) => log.push(line),
  });
  const writers = ["small", "large", "mixed", "deleted"].map((name) => new Writer(name));
  try {
    await world.boot();
    for (let round = 0; round < 12; round++) {
      if (round % 2 === 1) await injectFault(world, rng);
      for (const writer of writers) if (rng.int(2) === 0) void writer.write(world, rng);
      await world.run(rng.int(2) === 0 ? rng.int(20) : rng.int(10_000));
    }
    await repairAll(world);
    await world.run(90_000);
    const problems = [...(await awaitVoters(world))];
    const discarded = [...world.logged("discarded-by-conflict"), ...world.logged("discarded-by-deletion")];
    for (const { name, acknowledged, unconfirmed } of writers) {
      const [text = "", ...others] = await readEverywhere(world, name);
      const cohort = documentCohortName(name);
      const isReported = discarded.some(({ deployment }) => deployment === `${namespace}/${cohort}`);
      if (others.length > 0) problems.push(`the nodes disagree on ${name}: ${text}, ${others.join(", ")}`);
      else if (text !== absent && !text.startsWith(name)) problems.push(`${name} is unreadable: ${text}`);
      else if (text !== acknowledged && !unconfirmed.has(text) && !isReported)
        problems.push(`${name} is ${text}, but ${acknowledged} was acknowledged`);
    }
    return [...problems, ...new HistoryChecker(world).finish(), ...world.failures];
  } finally {
    await world.close();
  }
}
