/**
 * Lease requests from nodes to a leader. The leader first confirms its leadership with a quorum, so a deposed
 * leader grants nothing. The cohort then decides from its current state.
 */
import type { CohortInput } from "../../core/cohort/messages.ts";
import type { NodeId, PromiseId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";

export interface Deciders {
  /** Starts a ReadIndex request. The result arrives through `heard` with the same context. */
  readonly confirm: (context: string) => void;
  readonly decide: (input: Extract<CohortInput, { readonly kind: "lease-asked" }>) => void;
}

interface Ask {
  readonly node: NodeId;
  readonly promises: readonly PromiseId[];
  readonly answer: (granted: readonly PromiseId[]) => void;
}

/** The caller has timed out by then. */
const askTimeoutMs = 2_000;

export class LeaseAsks {
  readonly #clock: Clock;
  readonly #deciders: Deciders;
  readonly #open = new Map<number, Ask>();
  #next = 1;

  constructor({ clock }: { readonly clock: Clock }, deciders: Deciders) {
    this.#clock = clock;
    this.#deciders = deciders;
  }

  /** Returns the subset of `promises` for which `node` is granted a lease. */
  async ask(node: NodeId, promises: readonly PromiseId[]): Promise<readonly PromiseId[]> {
    const clock = this.#clock;
    const ask = this.#next++;
    const { promise, resolve } = Promise.withResolvers<readonly PromiseId[]>();
    const cancel = clock.at(clock.now() + askTimeoutMs, () => this.granted({ ask, promises: [] }));
    this.#open.set(ask, { node, promises, answer: resolve });
    this.#deciders.confirm(contextOf(ask));
    return promise.finally(cancel);
  }

  heard({ kind, context }: { readonly kind: "read-ready" | "read-dropped"; readonly context: string }): void {
    const ask = askOf(context);
    const open = this.#open.get(ask);
    if (open === undefined) return;
    const { node, promises } = open;
    if (kind === "read-dropped") this.granted({ ask, promises: [] });
    else this.#deciders.decide({ kind: "lease-asked", ask, node, promises });
  }

  granted({ ask, promises }: { readonly ask: number; readonly promises: readonly PromiseId[] }): void {
    this.#open.get(ask)?.answer(promises);
    this.#open.delete(ask);
  }
}

function contextOf(ask: number): string {
  return `lease ${ask}`;
}

function askOf(context: string): number {
  return Number(context.split(" ")[1]);
}
