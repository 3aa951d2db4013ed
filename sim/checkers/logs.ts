/**
 * Reads the Raft logs on all disks, and replays each entry once. Unlike a poll of the members, this sees every
 * state, including those that never commit. Other checkers follow writes with it.
 */
import * as v from "valibot";
import { applyCommand } from "../../src/core/cohort/log/apply.ts";
import type { CohortCommand } from "../../src/core/cohort/log/commands.ts";
import type { CohortState } from "../../src/core/cohort/state.ts";
import type { HistoryEvent } from "../../src/model/cohort/event.ts";
import type { GroupId } from "../../src/model/ids.ts";
import { commandOf, stateOf } from "../../src/node/cohorts/raft/log-encoding.ts";
import { entrySchema, snapshotSchema } from "../../src/wire/cohort/consensus.ts";
import { decodeAs } from "../../src/wire/encoding/codec.ts";
import { sha256Hex } from "../../src/wire/encoding/digest.ts";
import type { SimulatedNode, World } from "../world/world.ts";

/** A command that has reached its first disk. */
export interface LoggedCommand {
  readonly command: CohortCommand;
  readonly before: CohortState;
  readonly after: CohortState;
  readonly events: readonly HistoryEvent[];
}

export interface LogListener {
  /** Receives the first state of a cohort that was created or recovered. The bootstrap may still be rolled back. */
  readonly begun?: (state: CohortState) => void;
  readonly logged: (logged: LoggedCommand) => void;
}

const storedSnapshotSchema = v.object({ snapshot: v.optional(snapshotSchema) });

export class LogReader {
  readonly #world: World;
  readonly #listeners: LogListener[] = [];
  readonly #groups = new Set<GroupId>();
  /** The state after each entry or snapshot. A restored disk has the same byte arrays as its image. */
  readonly #states = new WeakMap<Uint8Array, CohortState | undefined>();
  /** The state after each distinct entry, so that only the first copy is replayed. */
  readonly #replayed = new Map<string, CohortState>();
  /** The last state of each log that a node has ever stored. */
  readonly #lastStates = new Map<SimulatedNode, Map<GroupId, CohortState>>();

  constructor(world: World) {
    this.#world = world;
    world.syncListeners.push((node) => this.statesOn(node));
  }

  listen(listener: LogListener): void {
    this.#listeners.push(listener);
  }

  /** Returns the nodes whose disks have the request in a log now, whether or not they are up. */
  holdersOf(requestId: string): readonly SimulatedNode[] {
    return this.#world.nodes.filter(
      (node) => !node.isGone && this.statesOn(node).some(({ requests }) => requests.has(requestId)),
    );
  }

  /** Returns whether only nodes that are gone have ever stored the request. */
  isOnlyOnGoneNodes(requestId: string): boolean {
    const holders = [...this.#lastStates].filter(([, states]) =>
      states.values().some(({ requests }) => requests.has(requestId)),
    );
    return holders.length > 0 && holders.every(([{ isGone }]) => isGone);
  }

  /** Replays the node's new entries, and returns the last state of each of its logs. */
  statesOn(node: SimulatedNode): readonly CohortState[] {
    const { records, logs } = node.disk;
    const states: CohortState[] = [];
    const lastStates = this.#lastStates.get(node) ?? new Map<GroupId, CohortState>();
    this.#lastStates.set(node, lastStates);
    for (const [group, snapshot] of records.get("snapshots") ?? []) {
      let state = this.#stateInSnapshot(snapshot);
      if (state === undefined) continue;
      if (!this.#groups.has(group)) for (const { begun } of this.#listeners) begun?.(state);
      this.#groups.add(group);
      for (const [index, bytes] of logs.get(group) ?? [])
        if (index > state.index) state = this.#states.get(bytes) ?? this.#replay(state, index, bytes);
      states.push(state);
      lastStates.set(group, state);
    }
    return states;
  }

  /** Returns the index of the last entry of any kind that the node has stored for the group, or 0. */
  lastIndexOn({ disk }: SimulatedNode, group: GroupId): number {
    const bytes = disk.records.get("snapshots")?.get(group);
    const snapshot = bytes && decodeAs(storedSnapshotSchema, bytes).snapshot;
    return Math.max(snapshot?.index ?? 0, ...(disk.logs.get(group)?.keys() ?? []));
  }

  /** Returns the term of the node's entry at `index`, or of its snapshot if the log lacks that entry, or 0. */
  termOn(node: SimulatedNode, group: GroupId, index = this.lastIndexOn(node, group)): number {
    const entry = node.disk.logs.get(group)?.get(index);
    if (entry !== undefined) return decodeAs(entrySchema, entry).term;
    const bytes = node.disk.records.get("snapshots")?.get(group);
    return (bytes && decodeAs(storedSnapshotSchema, bytes).snapshot)?.term ?? 0;
  }

  #stateInSnapshot(bytes: Uint8Array): CohortState | undefined {
    if (!this.#states.has(bytes)) {
      const { snapshot } = decodeAs(storedSnapshotSchema, bytes);
      this.#states.set(bytes, snapshot && stateOf(snapshot));
    }
    return this.#states.get(bytes);
  }

  #replay(before: CohortState, index: number, bytes: Uint8Array): CohortState {
    const key = `${before.group} ${index} ${Bun.hash(bytes)}`;
    const after = this.#replayed.get(key) ?? this.#apply(before, index, bytes);
    this.#replayed.set(key, after);
    this.#states.set(bytes, after);
    return after;
  }

  #apply(before: CohortState, index: number, bytes: Uint8Array): CohortState {
    const command = commandOf(decodeAs(entrySchema, bytes));
    if (command === undefined) return before;
    const { state: after, history: events } = applyCommand(before, command, index, sha256Hex);
    for (const { logged } of this.#listeners) logged({ command, before, after, events });
    return after;
  }
}
