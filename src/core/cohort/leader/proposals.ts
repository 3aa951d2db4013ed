/** The leader's proposals in this term that are not yet committed or dropped. */
import type { PromiseId } from "../../../model/ids.ts";
import type { CohortCommand } from "../log/commands.ts";

export class Proposals {
  readonly #open = new Map<number, CohortCommand>();
  #next = 1;

  /** Returns a proposal number that is unique for this state machine. */
  number(): number {
    const number = this.#next;
    this.#next += 1;
    return number;
  }

  add(command: CohortCommand): void {
    this.#open.set(command.proposal, command);
  }

  /** Removes and returns the proposal with this number. */
  take(proposal: number): CohortCommand | undefined {
    const command = this.#open.get(proposal);
    this.#open.delete(proposal);
    return command;
  }

  has(kind: CohortCommand["kind"]): boolean {
    for (const command of this.#open.values()) if (command.kind === kind) return true;
    return false;
  }

  /** Returns whether a pending proposal removes the promise from its slot. */
  isGivenUp(promise: PromiseId): boolean {
    return this.#open.values().some((command) => {
      if (command.kind === "break" || command.kind === "released") return command.promises.includes(promise);
      return command.kind === "answer" && command.refused.some((one) => one.promise === promise);
    });
  }

  /** Returns the promises whose outcome is known but not committed yet. */
  settling(): ReadonlySet<PromiseId> {
    const ids = new Set<PromiseId>();
    for (const command of this.#open.values()) {
      if (command.kind === "released") for (const id of command.promises) ids.add(id);
      if (command.kind === "gone-on") for (const { promise } of command.reports) ids.add(promise);
      if (command.kind !== "answer") continue;
      for (const id of command.promised) ids.add(id);
      for (const { promise } of command.refused) ids.add(promise);
    }
    return ids;
  }

  clear(): void {
    this.#open.clear();
  }
}
