/** Checks that the error of a write tells the truth. */
import { writeDeadlineMs } from "../../src/api/writes.ts";
import type { CohortState } from "../../src/core/cohort/state.ts";
import type { GroupId, NodeId } from "../../src/model/ids.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import { outcomeOf, type Problem } from "../../src/model/problems/problem.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import type { LoggedCommand, LogReader } from "./logs.ts";

/** A call to the leader can outlive the user's answer by its timeout, if the connection has failed first. */
const graceMs = 6_000;

interface Write {
  /** The time of the error, or the API's deadline while there is no answer. */
  endedAt: number;
  answer?: Problem | "acknowledged";
}

/**
 * Checks these invariants, for deployments, documents, stores and configs:
 * - X7: a write whose error admits no doubt changes no log, not even in an entry that never commits.
 * - X8: no leader first accepts a write more than `graceMs` after its error, or after its deadline if its agent
 *   died.
 */
export class FailedWriteChecker {
  readonly #world: World;
  readonly #writes = new Map<string, Write>();
  /** When each write first changed a log. */
  readonly #acceptedAt = new Map<string, number>();
  /** The first states of cohorts that have not had a leader, so that their bootstrap may still be rolled back. */
  readonly #unconfirmed = new Map<GroupId, { readonly state: CohortState; readonly at: number }>();

  constructor(world: World, logs: LogReader) {
    this.#world = world;
    logs.listen({
      begun: (state) =>
        this.#unconfirmed.set(state.group, { state, at: this.#timeOf(state.founder, state.declaredMs) }),
      logged: (logged) => this.#logged(logged),
    });
  }

  /**
   * Watches a write that `node` has just received. `id` is its request ID. For a config, which is written under
   * other request IDs, `id` is the content.
   */
  follow({ life }: SimulatedNode, id: string, response: Promise<Outcome<unknown, Problem>>): void {
    const { clock } = this.#world;
    const write: Write = { endedAt: clock.now() + writeDeadlineMs };
    this.#writes.set(id, write);
    const record = (thrown: Outcome<Outcome<unknown, Problem>, Problem>): void => {
      // No user receives the answer of an agent that has died.
      if (life.isOver) return;
      const outcome = thrown.ok ? thrown.value : thrown;
      write.answer = outcome.ok ? "acknowledged" : outcome.error;
      write.endedAt = Math.min(write.endedAt, clock.now());
    };
    // The workload reports other exceptions.
    outcomeOf(response).then(record, () => {});
  }

  get violations(): readonly string[] {
    return [...this.#writes].flatMap(([id, { endedAt, answer }]) => {
      const at = this.#acceptedAt.get(id);
      if (at === undefined || answer === "acknowledged") return [];
      if (answer !== undefined && answer.isOutcomeUnknown !== true)
        return `X7: ${id} is in a log, but was refused with ${answer.code}: ${answer.message}`;
      const lateMs = Math.round(at - endedAt);
      return lateMs > graceMs ? `X8: ${id} first entered a log ${lateMs} ms after it had failed` : [];
    });
  }

  #logged({ command, before, after }: LoggedCommand): void {
    const first = this.#unconfirmed.get(after.group);
    this.#unconfirmed.delete(after.group);
    if (first !== undefined)
      for (const id of first.state.requests.keys())
        if (isChange(first.state, id)) this.#accept(id, this.#inheritedAt(first.state, id) ?? first.at);
    if (!("requestId" in command) || before.requests.has(command.requestId)) return;
    if (!isChange(after, command.requestId)) return;
    const at = this.#timeOf(after.steward, command.atMs);
    this.#accept(command.requestId, at);
    if (command.kind === "store" && command.change.kind === "put")
      this.#accept(Buffer.from(command.change.content).toString().split("\n").at(-1) ?? "", at);
  }

  /** A recovery can inherit a write from a cohort that never had a leader. Returns when that cohort began. */
  #inheritedAt({ deployment, epoch }: CohortState, id: string): number | undefined {
    return this.#unconfirmed
      .values()
      .find(({ state }) => state.deployment === deployment && state.epoch < epoch && isChange(state, id))?.at;
  }

  #accept(id: string, at: number): void {
    if (!this.#acceptedAt.has(id)) this.#acceptedAt.set(id, at);
  }

  /**
   * Converts a node's wall clock reading to the simulation's time. An entry counts from its proposal, because a
   * paused agent or a full disk can delay its sync without limit.
   */
  #timeOf(id: NodeId | undefined, wallMs: number): number {
    const { clock, nodes } = this.#world;
    const skewMs = nodes.find((node) => node.id === id)?.skewMs ?? 0;
    return clock.now() - Math.max(0, clock.wallMs() + skewMs - wallMs);
  }
}

function isChange({ requests }: CohortState, requestId: string): boolean {
  const outcome = requests.get(requestId);
  return outcome?.ok === true && outcome.value.changed;
}
