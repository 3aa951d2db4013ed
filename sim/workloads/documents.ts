/** Users who write documents and a config, and a storm with partitions that last long enough for recovery on each side. */
import { scanIntervalMs } from "../../src/core/bootstrap/recovery/leftover-scanner.ts";
import type { CohortState } from "../../src/core/cohort/state.ts";
import { createRng, type Rng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import { ProblemError, type Problem } from "../../src/model/problems/problem.ts";
import { storedDocumentOf } from "../../src/model/storage/document-cohort.ts";
import type { Agent } from "../../src/node/agent.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { documentCohortName } from "../../src/wire/encoding/digest.ts";
import type { AcknowledgedWrite } from "../checkers/contents.ts";
import { checkDeadline } from "../checkers/deadline.ts";
import { HistoryChecker } from "../checkers/history.ts";
import { awaitVoters } from "../checkers/voters.ts";
import { WriteLedger } from "../checkers/writes.ts";
import { pick, randomStream } from "../world/random-stream.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";
import { injectFault } from "./exclusive.ts";
import { repairAll } from "./stores.ts";
import { isExempt } from "../checkers/exemptions.ts";

const namespace = "default";
const names = ["small", "large", "mixed", "deleted"] as const;
/** Too large for a cohort record. */
const padding = " ".repeat(130 * 1024);
const absent = "not-found";

/** Writes each document from any node, also concurrently. The content of a write is its request ID. */
export class DocumentUsers {
  /** The names of the documents' cohorts. */
  static readonly cohorts = names.map(documentCohortName);
  readonly #world: World;
  readonly #ledger: WriteLedger;
  readonly #rng: Rng;
  #requests = 0;
  /** The acknowledged writes that changed a document. */
  readonly acknowledged: (AcknowledgedWrite & { readonly name: string; readonly respondedAt: number })[] = [];
  /** Number of requests without a response so far. */
  pending = 0;

  constructor(world: World, ledger: WriteLedger) {
    this.#world = world;
    this.#ledger = ledger;
    this.#rng = randomStream(world.options.seed, "documents");
  }

  /** Writes each document, and the config, with the probability `rate`. */
  act(rate: number): void {
    for (const name of [...names, "config"]) {
      const node = pick(this.#rng, this.#world.live);
      if (this.#rng.next() >= rate || node?.agent === undefined) continue;
      const requestId = `${name}${++this.#requests}`;
      if (name === "config") void this.#setConfig(node, node.agent, requestId);
      else void this.#write(node, node.agent, name, requestId);
    }
  }

  /** Marks the writes to a cohort's document that were acknowledged at or after `since`. */
  markRestoredSince(cohort: string, since: number): void {
    for (const { requestId, name, respondedAt } of this.acknowledged)
      if (documentCohortName(name) === cohort && respondedAt >= since) this.#ledger.markRestored(requestId);
  }

  /** Deletes each large document whose every copy was lost in a restore, as the error advises. */
  async deleteLost(lost: readonly CohortState[]): Promise<void> {
    const world = this.#world;
    for (const name of names) {
      const cohort = documentCohortName(name);
      const isLarge = ({ spec }: CohortState): boolean =>
        spec.name === cohort && storedDocumentOf(spec)?.content.endsWith(padding) === true;
      const hasCopy = ({ agent }: SimulatedNode): boolean =>
        agent?.cohorts().some(({ state }) => state?.spec.name === cohort) === true;
      if (!isExempt("cohort lost in a restore", lost.some(isLarge))) continue;
      // The member of a failed creation hides the loss until a scan removes it.
      if (!(await world.until(() => !world.live.some(hasCopy), 2 * scanIntervalMs, 250))) continue;
      const { documents } = defined(world.live[0]?.agent, "an agent");
      await world.settle(documents.delete({ namespace, name }, { requestId: `lost-${name}` }), 30_000);
    }
  }

  /** Returns the violations of X6, and each disagreement between nodes. Call it once the fleet has converged. */
  async checkFinal(): Promise<readonly string[]> {
    const problems: string[] = [];
    const losses: (string | undefined)[] = [];
    for (const name of names) {
      const texts = await readEverywhere(this.#world, name);
      const final = this.#ledger.activeCohort(documentCohortName(name));
      const stored = (final && storedDocumentOf(final.spec)?.content.trim()) ?? absent;
      if (texts.some((text) => text !== stored))
        problems.push(
          `the leader has ${stored} in the document ${name}, but reads return ${texts.join(", ")}`,
        );
      for (const write of this.acknowledged)
        if (write.name === name && !this.#ledger.mayBeLost(write.requestId))
          losses.push(this.#ledger.contents.check(write, final));
    }
    return [...problems, ...losses.filter((loss) => loss !== undefined)];
  }

  async #write(node: SimulatedNode, { documents }: Agent, name: string, requestId: string): Promise<void> {
    const key = { namespace, name };
    const isDeletion = name === "deleted" && this.#rng.int(3) === 0;
    const isLarge = name === "large" || (name === "mixed" && this.#rng.int(2) === 0);
    const sentAt = this.#world.clock.now();
    const response: Promise<Outcome<{ readonly changed: boolean }, Problem>> = isDeletion
      ? documents.delete(key, { requestId })
      : documents.put({ ...key, content: isLarge ? requestId + padding : requestId }, { requestId });
    const what = isDeletion ? "delete" : "put";
    this.pending += 1;
    void checkDeadline(this.#world, node, requestId, response).then(() => (this.pending -= 1));
    const written = await this.#follow(node, requestId, what, response);
    if (written === undefined || (isDeletion && !written.changed)) return;
    const marker = isDeletion ? undefined : requestId;
    this.acknowledged.push({ requestId, name, what, sentAt, respondedAt: this.#world.clock.now(), marker });
  }

  /** A config is a value in a store, which never merges, so only its errors are checked. */
  async #setConfig(node: SimulatedNode, { configs }: Agent, requestId: string): Promise<void> {
    const key = { kind: "config", namespace, name: "settings" } as const;
    await this.#follow(
      node,
      requestId,
      "set",
      configs.set(key, { content: requestId, again: false }, { requestId }),
    );
  }

  /** Returns the response if the write is acknowledged. */
  async #follow<T>(
    node: SimulatedNode,
    requestId: string,
    what: string,
    response: Promise<Outcome<T, Problem>>,
  ): Promise<T | undefined> {
    const world = this.#world;
    const { life } = node;
    world.trace(`request ${requestId} ${node.name} ${what}`);
    this.#ledger.failedWrites.follow(node, requestId, response);
    try {
      const outcome = await response;
      world.trace(`answer ${requestId} ${JSON.stringify(outcome)}`);
      return outcome.ok && !life.isOver ? outcome.value : undefined;
    } catch (error) {
      if (!life.isOver && !(error instanceof ProblemError)) world.failures.push(String(error));
      return undefined;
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

/** Runs one simulation and returns its problems. */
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
  const ledger = new WriteLedger(world);
  const users = new DocumentUsers(world, ledger);
  try {
    await world.boot();
    for (let round = 0; round < 12; round++) {
      if (round % 2 === 1) await injectFault(world, rng);
      users.act(0.5);
      await world.run(rng.int(2) === 0 ? rng.int(20) : rng.int(10_000));
    }
    await repairAll(world);
    await world.run(90_000);
    return [
      ...(await awaitVoters(world)),
      ...(await users.checkFinal()),
      ...ledger.failedWrites.violations,
      ...new HistoryChecker(world).finish(),
      ...world.failures,
    ];
  } finally {
    await world.close();
  }
}
