/** The loss of one machine: the replicas that then need a place, and whether one of them is sure to find it. */
import type { Resources } from "../deployment/spec.ts";
import { rankOf } from "../scheduling/constraints.ts";
import type { ReplicaNeeds } from "../scheduling/node-placement.ts";
import { subtract } from "../scheduling/resources.ts";
import {
  areInConflict,
  hasConflictRules,
  isAllowed,
  isCandidate,
  isEvictable,
  roomOn,
  spareOf,
  usesOf,
} from "./admission.ts";
import { mayCrowdOut, sumsOf, surelyLeavesRoom, type Amounts, type RivalSums } from "./contention.ts";
import type { FleetLoad, Machine } from "./fleet-load.ts";

/** The lowest rank, with which a replica evicts nothing. */
const noPreemption = 0;

/** The facts about the machines that are the same for every outage. */
export class Admissions {
  readonly #rooms = new Map<Machine, Resources[]>();
  readonly #withRules = new Map<Machine, readonly ReplicaNeeds[]>();
  readonly load: FleetLoad;
  /** Returns the name of the machine with the second copy of the replica's volumes, if that is known. */
  readonly secondaryOf: (needs: ReplicaNeeds) => string | undefined;
  /** The lowest rank among the replicas that can be evicted. */
  readonly lowestRank: number;

  constructor(load: FleetLoad, secondaryOf: Admissions["secondaryOf"]) {
    this.load = load;
    this.secondaryOf = secondaryOf;
    for (const machine of load.machines.values())
      this.#withRules.set(machine, machine.replicas.filter(hasConflictRules));
    this.lowestRank = [...load.machines.values().flatMap(({ replicas }) => replicas), ...load.unplaced]
      .filter((one) => isEvictable(one, Infinity))
      .reduce((lowest, { place }) => Math.min(lowest, rankOf(place)), Infinity);
  }

  room(machine: Machine, rank: number): Resources {
    const rooms = this.#rooms.get(machine) ?? [];
    this.#rooms.set(machine, rooms);
    return (rooms[rank] ??= roomOn(machine, rank));
  }

  /** Returns the machine's replicas that keep this replica away. */
  conflictsOn(machine: Machine, needs: ReplicaNeeds): readonly ReplicaNeeds[] {
    const others = hasConflictRules(needs) ? machine.replicas : (this.#withRules.get(machine) ?? []);
    return others.filter((other) => areInConflict(needs, other));
  }

  hasRoom(machine: Machine, needs: ReplicaNeeds, rank = rankOf(needs.place)): boolean {
    return spareOf(this.room(machine, rank), machine.freeSlots, needs).every((amount) => amount >= 0);
  }

  /** Returns whether the machine would admit the replica, if no other replica came first. */
  admits(machine: Machine, needs: ReplicaNeeds): boolean {
    return (
      this.hasRoom(machine, needs) &&
      isCandidate(machine, needs) &&
      isAllowed(machine, needs) &&
      this.conflictsOn(machine, needs).length === 0
    );
  }
}

/** A set of replicas that look for a machine at the same time. */
class Rivals {
  readonly all: readonly ReplicaNeeds[];
  readonly #withRules: readonly ReplicaNeeds[];
  readonly #sums: RivalSums[] = [];

  constructor(all: readonly ReplicaNeeds[]) {
    this.all = all;
    this.#withRules = all.filter(hasConflictRules);
  }

  sums(rank: number): RivalSums {
    return (this.#sums[rank] ??= sumsOf(this.all.map((one) => usesOf(one, rank))));
  }

  conflictsWith(needs: ReplicaNeeds): readonly ReplicaNeeds[] {
    return (hasConflictRules(needs) ? this.all : this.#withRules).filter((one) => areInConflict(needs, one));
  }
}

export class Outage {
  readonly #admissions: Admissions;
  readonly #lost: Machine;
  #rivals: Rivals;
  /** By machine, the highest rank that may preempt replicas there. */
  readonly #preempting = new Map<Machine, number>();

  constructor(admissions: Admissions, lost: Machine) {
    this.#admissions = admissions;
    this.#lost = lost;
    const displaced = lost.replicas.filter(({ failover }) => failover !== "none");
    const { unplaced, pending, nextRuns } = admissions.load;
    // A job's next run counts only if it can evict a replica. Otherwise the replica just waits for that run to end.
    const runs = nextRuns.filter(({ place }) => rankOf(place) > admissions.lowestRank);
    this.#rivals = new Rivals([...displaced, ...unplaced, ...pending, ...runs]);
    this.#addEvictions();
  }

  get hasPreemption(): boolean {
    return this.#preempting.size > 0;
  }

  mayEvict(machine: Machine, needs: ReplicaNeeds): boolean {
    return isEvictable(needs, this.#preempting.get(machine) ?? noPreemption);
  }

  conflictsWith(needs: ReplicaNeeds): readonly ReplicaNeeds[] {
    return this.#rivals.conflictsWith(needs);
  }

  /**
   * Returns whether one of the machines admits the replica, wherever the other replicas start.
   * The other replicas of its deployment count only if each has data of its own, because one replica is enough.
   */
  isSure(needs: ReplicaNeeds, machines: readonly Machine[]): boolean {
    const rank = rankOf(needs.place);
    return this.#isSure(needs, machines, rank, (other) => other.deployment !== needs.deployment);
  }

  /** Like `isSure`, but the other replicas of the deployment compete too. */
  isSureForEach(needs: ReplicaNeeds, machines: readonly Machine[], rank = rankOf(needs.place)): boolean {
    const { deployment, replica } = needs;
    const isOther = (other: ReplicaNeeds): boolean =>
      deployment === undefined
        ? other !== needs
        : other.deployment !== deployment || other.replica !== replica;
    return this.#isSure(needs, machines, rank, isOther);
  }

  /** A quick and stricter form of `isSure`. */
  hasAmpleRoom(needs: ReplicaNeeds, machines: readonly Machine[], rank = rankOf(needs.place)): boolean {
    const spares = this.#targets(needs, machines, rank).map((machine) => this.#spare(machine, needs, rank));
    return this.conflictsWith(needs).length === 0 && surelyLeavesRoom(spares, this.#rivals.sums(rank));
  }

  #isSure(
    needs: ReplicaNeeds,
    machines: readonly Machine[],
    rank: number,
    isRival: (other: ReplicaNeeds) => boolean,
  ): boolean {
    if (this.hasAmpleRoom(needs, machines, rank)) return true;
    const others = this.#rivals.all.filter(isRival);
    // A rival fills at most one machine.
    const targets = this.#targets(needs, machines, rank)
      .take(others.length + 1)
      .toArray();
    const rivals = others.map((other) => ({
      uses: usesOf(other, rank),
      conflicts: areInConflict(needs, other),
      reaches: targets.map((machine) => this.#reaches(other, machine)),
    }));
    const spares = targets.map((machine) => this.#spare(machine, needs, rank));
    return !mayCrowdOut(spares, rivals);
  }

  #targets(needs: ReplicaNeeds, machines: readonly Machine[], rank: number): IteratorObject<Machine> {
    const admissions = this.#admissions;
    return machines
      .values()
      .filter((one) => one !== this.#lost && admissions.hasRoom(one, needs, rank))
      .filter((one) => admissions.admits(one, needs));
  }

  /** Unknown reservations may belong to any number of replicas, so each machine must expect all of them. */
  #spare(machine: Machine, needs: ReplicaNeeds, rank: number): Amounts {
    const room = subtract(this.#admissions.room(machine, rank), this.#lost.unknown);
    return spareOf(room, machine.freeSlots, needs);
  }

  #reaches(needs: ReplicaNeeds, machine: Machine): boolean {
    const { secondaryOf } = this.#admissions;
    if ((secondaryOf(needs) ?? machine.node.name) !== machine.node.name) return false;
    // An eviction can free capacity or end a conflict.
    return this.#preempting.has(machine)
      ? isCandidate(machine, needs)
      : this.#admissions.admits(machine, needs);
  }

  /** Finds the machines on which a replica may preempt others, and adds the possible victims to the rivals. */
  #addEvictions(): void {
    const { load, lowestRank, secondaryOf } = this.#admissions;
    const preemptors = this.#rivals.all.filter(({ place }) => rankOf(place) > lowestRank);
    if (preemptors.length === 0) return;
    const machines = [...load.machines.values()].filter((machine) => machine !== this.#lost);
    const preempting = new Map<Machine, number>();
    const raise = (machine: Machine, rank: number): void => {
      if (rank <= (preempting.get(machine) ?? noPreemption)) return;
      const hasVictim = (all: readonly ReplicaNeeds[]): boolean => all.some((one) => isEvictable(one, rank));
      if (hasVictim(machine.replicas) || hasVictim(load.unplaced)) preempting.set(machine, rank);
    };
    for (const needs of preemptors) {
      const secondary = secondaryOf(needs);
      const able =
        secondary === undefined ? machines : machines.filter(({ node }) => node.name === secondary);
      // A replica with data preempts on its secondary, even if another machine has room.
      const choices = needs.failover === "secondary" ? able.map((machine) => [machine]) : [able];
      const crowded = choices.filter((choice) => !this.isSureForEach(needs, choice, noPreemption));
      for (const machine of crowded.flat())
        if (this.#admissions.admits(machine, needs)) raise(machine, rankOf(needs.place));
    }
    const victims = (): readonly ReplicaNeeds[] =>
      [...preempting].flatMap(([{ replicas }, rank]) => replicas.filter((one) => isEvictable(one, rank)));
    // A victim may in turn evict a replica of still lower priority.
    const victimRank = victims().reduce((rank, { place }) => Math.max(rank, rankOf(place)), noPreemption);
    if (victimRank > lowestRank) for (const machine of machines) raise(machine, victimRank);
    for (const [machine, rank] of preempting) this.#preempting.set(machine, rank);
    if (preempting.size > 0) this.#rivals = new Rivals([...this.#rivals.all, ...victims()]);
  }
}
