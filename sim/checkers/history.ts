/** Checks that the verification of histories raises no false alarm. No storm edits stored data. */
import { storedHistoryOf } from "../../src/core/cohort/log/history-chain.ts";
import type { HistoryEvent } from "../../src/model/cohort/event.ts";
import { deploymentName } from "../../src/model/deployment/spec.ts";
import type { DeploymentName } from "../../src/model/ids.ts";
import type { Verification } from "../../src/model/history/verification.ts";
import { verifyMemberHistories } from "../../src/model/history/verify-members.ts";
import { verifyExport } from "../../src/model/history/verify-export.ts";
import { sha256Hex } from "../../src/wire/encoding/digest.ts";
import type { World } from "../world/world.ts";
import { isExempt } from "./exemptions.ts";

/** Hashing every copy at every step would dominate a storm's CPU time. */
const intervalMs = 2_000;

/**
 * Checks these invariants:
 * - E1: the copies of a deployment's history on the live nodes are intact, whatever their lineages.
 * - E2: an export of every event that any member ever showed is intact.
 */
export class HistoryChecker {
  readonly #world: World;
  readonly #seen = new WeakSet<readonly HistoryEvent[]>();
  readonly #exported = new Map<string | undefined, HistoryEvent>();
  readonly #violations = new Set<string>();
  /** Events that differ because the log forked at an election, each with its deployment. */
  readonly #forks = new Map<string, DeploymentName>();
  #dueAt = 0;

  constructor(world: World) {
    this.#world = world;
  }

  check(): void {
    if (this.#world.clock.now() < this.#dueAt) return;
    this.#dueAt = this.#world.clock.now() + intervalMs;
    this.#checkCopies();
  }

  /**
   * Runs the last checks, and returns all violations. The copies of a deployment that has lost entries can
   * really differ. Verification must then report a fork, and no damage.
   */
  finish(lostEntries: readonly DeploymentName[] = []): readonly string[] {
    this.#checkCopies();
    const events = this.#exported.values().map((event, at) => ({ ...event, line: at + 1 }));
    for (const [name, own] of Map.groupBy(events, ({ deployment }) => deployment))
      this.#expectIntact("E2", verifyExport(name, own, undefined, sha256Hex));
    const forks = [...this.#forks].flatMap(([text, name]) =>
      isExempt("log forked by a restore", lostEntries.includes(name)) ? [] : text,
    );
    return [...this.#violations, ...forks];
  }

  #checkCopies(): void {
    const all = this.#world.live.flatMap(({ name: nodeName, agent }) =>
      (agent?.cohorts() ?? []).flatMap(({ state }) =>
        state === undefined
          ? []
          : {
              ...storedHistoryOf(state, { ...state, learners: [] }),
              nodeName,
              name: deploymentName(state.spec),
            },
      ),
    );
    for (const [deployment, histories] of Map.groupBy(all, ({ name }) => name)) {
      const changed = histories.filter(({ events }) => !this.#seen.has(events));
      for (const { events } of changed) {
        this.#seen.add(events);
        for (const event of events) this.#exported.set(event.hash, event);
      }
      const group = changed[0]?.group;
      if (group !== undefined)
        this.#expectIntact(
          "E1",
          verifyMemberHistories({ deployment, group, histories, absences: [] }, undefined, sha256Hex),
        );
    }
  }

  #expectIntact(invariant: string, { deployment, findings }: Verification): void {
    for (const { kind, number, message } of findings) {
      const text = `${invariant}: ${deployment}: ${message}`;
      // Without redaction or a given hash, only a fork leaves a single event unverified.
      if (kind === "unverified" && number !== undefined) this.#forks.set(text, deployment);
      else if (kind === "damaged" || kind === "unverified") this.#violations.add(text);
    }
  }
}
