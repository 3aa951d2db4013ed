/**
 * Restores a machine from a snapshot during a storm, and decides which cohorts may have lost writes for a reason
 * that docs/reference/guarantees.md lists as unpreventable. `../checkers/exemptions.ts` has the consequences.
 */
import type { CohortState } from "../../src/core/cohort/state.ts";
import { bootstrapIndex } from "../../src/model/cohort/cohort-record.ts";
import type { GroupId } from "../../src/model/ids.ts";
import type { CohortMember } from "../../src/node/cohorts/cohort-member.ts";
import { encodeState } from "../../src/core/cohort/state-codec.ts";
import { canonicalJson } from "../../src/model/canonical-json.ts";
import type { LogReader } from "../checkers/logs.ts";
import type { SimulatedNode, World } from "../world/world.ts";

/** The state at the end of a member's stored log, and its Raft voters and commit index. */
interface Position {
  readonly state: CohortState;
  readonly voters: readonly string[];
  readonly commitIndex: number;
}

/** A position for each stored lineage, with the newest last. A node can store rival lineages of a deployment. */
type Positions = readonly Position[];

/** A cohort whose newest entries the restored machine has lost. */
interface Loss {
  readonly state: CohortState;
  /** The other members that have these entries, and have been available ever since. */
  holders: readonly { readonly node: SimulatedNode; readonly life: SimulatedNode["life"] }[];
}

export interface Snapshot {
  readonly node: SimulatedNode;
  readonly takenAt: number;
  readonly image: ReturnType<SimulatedNode["disk"]["image"]>;
  readonly positions: Positions;
}

export function takeSnapshot(world: World, logs: LogReader, node: SimulatedNode): Snapshot {
  return { node, takenAt: world.clock.now(), image: node.disk.image(), positions: positionsOf(logs, node) };
}

/**
 * A cohort is exempt only if the restored machine has lost a change of voters or entries that most voters lack,
 * and if no member with these entries stays available until the machine has caught up. In every other case, all
 * checks apply.
 */
export class RestoredDisk {
  readonly #world: World;
  readonly #logs: LogReader;
  readonly node: SimulatedNode;
  #pending: readonly Loss[];
  /** The time of the snapshot. Earlier writes are never exempt. */
  readonly takenAt: number;
  readonly exempt: CohortState[] = [];
  /** The snapshot's groups that had ended on all machines. The restored member cannot know their last entries. */
  readonly revived: readonly GroupId[];

  /** Restores the snapshot. `powerOff` cuts the power of its machine, and possibly of others. */
  constructor(
    world: World,
    logs: LogReader,
    { node, takenAt, image, positions }: Snapshot,
    powerOff: () => void,
  ) {
    this.#world = world;
    this.#logs = logs;
    this.node = node;
    this.takenAt = takenAt;
    this.#pending = positionsOf(logs, node).flatMap((now, _, all) => {
      const before = positions.find(({ state }) => state.group === now.state.group);
      // An older lineage that the snapshot lacks, such as a cancelled creation, has no log to continue.
      if (before === undefined && now !== newestOf(all, now.state)) return [];
      return this.#lossOf(now, before ?? newestOf(positions, now.state)) ?? [];
    });
    const stored = new Set(world.nodes.flatMap((one) => logs.statesOn(one)).map(({ group }) => group));
    this.revived = positions.flatMap(({ state: { group } }) => (stored.has(group) ? [] : group));
    powerOff();
    world.trace(`disk of ${node.name} is restored to ${takenAt.toFixed(0)} ms`);
    node.disk.restore(image);
    this.observe();
  }

  /** Call after every fault, and regularly until the fleet has converged. */
  observe(): void {
    for (const loss of this.#pending) {
      loss.holders = loss.holders.filter(({ node, life }) => node.life === life && this.#isAvailable(node));
      if (loss.holders.length > 0) continue;
      this.#world.trace(`no available member has the lost entries of ${loss.state.spec.name}`);
      this.exempt.push(loss.state);
    }
    this.#pending = this.#pending.filter((loss) => loss.holders.length > 0 && !this.#hasCaughtUp(loss));
  }

  #lossOf({ state, voters, commitIndex }: Position, before: Position | undefined): Loss | undefined {
    const hasSameVoters = before === undefined || before.voters.join() === voters.join();
    const hasSameState = before !== undefined && textOf(before.state) === textOf(state);
    if (hasSameState && hasSameVoters) return undefined;
    const hasEntries = ({ group, index }: CohortState): boolean =>
      group === state.group && index >= state.index;
    // A Raft configuration change is not a command, so the state's index does not count it.
    const hasVoters = (node: SimulatedNode): boolean =>
      hasSameVoters || this.#logs.lastIndexOn(node, state.group) >= commitIndex;
    // A log that ends in an earlier term has other, uncommitted entries at the same indexes.
    const lastLost = hasSameVoters ? state.index : Math.max(state.index, commitIndex);
    const term = this.#logs.termOn(this.node, state.group, lastLost);
    const holders = this.#world.nodes
      .filter((node) => node !== this.node && !node.isGone && this.#logs.termOn(node, state.group) >= term)
      .filter((node) => this.#logs.statesOn(node).some(hasEntries) && hasVoters(node));
    if (hasSameVoters && holders.filter(({ id }) => voters.includes(id)).length > voters.length / 2)
      return undefined;
    return { state, holders: holders.map((node) => ({ node, life: node.life })) };
  }

  #isAvailable({ id, life, disk }: SimulatedNode): boolean {
    const { net, nodes, options } = this.#world;
    const isCutOff = nodes.some((other) => net.isCut(id, other.id) || net.isCut(other.id, id));
    return !life.isOver && !life.isStopped && !disk.isFull && !isCutOff && net.link === options.link;
  }

  #hasCaughtUp({ state: { deployment }, holders }: Loss): boolean {
    const followed = (node: SimulatedNode): readonly string[] =>
      (node.agent?.cohorts() ?? [])
        .filter((member) => member.state?.deployment === deployment && hasOtherLeader(member, this.node))
        .map(({ id, state }) => `${id} ${state?.index}`);
    return holders.some(({ node }) => followed(node).some((one) => followed(this.node).includes(one)));
  }
}

/** Equal indexes do not imply equal states, because a later leader can replace an uncommitted entry. */
function textOf(state: CohortState): string {
  return canonicalJson(encodeState(state));
}

function hasOtherLeader({ leader }: CohortMember, node: SimulatedNode): boolean {
  return leader !== undefined && leader !== node.id;
}

/** The applied state would not do, because a member that has just restarted has not applied its whole log. */
function positionsOf(logs: LogReader, node: SimulatedNode): Positions {
  const stored = logs.statesOn(node).toSorted((a, b) => a.epoch - b.epoch || a.index - b.index);
  return stored.flatMap((state) => {
    const member = node.agent?.cohorts().find(({ id }) => id === state.group);
    // A voter creates the member of a new cohort up to 250 ms after it has stored the first snapshot.
    const initial = state.index === bootstrapIndex ? { ...state, commitIndex: state.index } : undefined;
    const status = member?.status() ?? initial;
    if (status === undefined) return [];
    const { voters, commitIndex } = status;
    return { state, voters, commitIndex };
  });
}

function newestOf(positions: Positions, { deployment }: CohortState): Position | undefined {
  return positions.findLast(({ state }) => state.deployment === deployment);
}
