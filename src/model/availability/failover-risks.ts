/** The risks that a replica of a lost machine starts on no other machine. */
import { expiryWaitMs, leaseMs } from "../cohort/lease.ts";
import { deploymentName } from "../deployment/spec.ts";
import { omitUndefined } from "../omit-undefined.ts";
import { activeCopies, availableCopies } from "../problems/copies-diagnosis.ts";
import type { ReplicaNeeds } from "../scheduling/node-placement.ts";
import { isAllowed, isCandidate, neighboursOf } from "./admission.ts";
import { ownersOf } from "./data-risks.ts";
import { isOutsideView, isPlanned, loadOf, needsOfSpec, placedReplicas, type Machine } from "./fleet-load.ts";
import { StandbyImages } from "./standby-images.ts";
import { distinct, machinesForQuorum } from "./machines.ts";
import { Admissions, Outage } from "./outage.ts";
import type { FleetFacts, Risk, Subject } from "./risk.ts";

type Reason = Omit<Risk, "nodes" | "edits">;

/** Limits the search for the next machine of an evicted replica, which is repeated for each lost machine. */
const machinesForVictimMax = 4;

export class Failovers {
  readonly #fleet: FleetFacts;
  readonly #admissions: Admissions;
  readonly #images: StandbyImages;
  readonly #subjects: ReadonlyMap<string, Subject>;
  readonly #machines: readonly Machine[];
  readonly #outages: ReadonlyMap<Machine, Outage>;
  readonly #withPreemption: readonly Machine[];
  /** By deployment, the machines of its replicas. */
  readonly #hosts = new Map<string, Set<Machine>>();
  readonly #owners = new Map<Subject, readonly Subject[]>();

  constructor(fleet: FleetFacts) {
    const load = loadOf(fleet);
    this.#fleet = fleet;
    this.#subjects = new Map(fleet.subjects.map((one) => [deploymentName(one.spec), one]));
    this.#machines = [...load.machines.values()];
    this.#images = new StandbyImages(fleet, load);
    this.#admissions = new Admissions(load, (needs) => this.#secondaryOf(needs));
    this.#outages = new Map(this.#machines.map((lost) => [lost, new Outage(this.#admissions, lost)]));
    this.#withPreemption = this.#machines.filter((lost) => this.#outages.get(lost)?.hasPreemption);
    for (const machine of this.#machines)
      for (const { deployment = "" } of machine.replicas)
        this.#hosts.set(deployment, (this.#hosts.get(deployment) ?? new Set()).add(machine));
  }

  risksOf(subject: Subject): readonly Risk[] {
    const found = Map.groupBy(this.#reasons(subject), ({ reason }) => JSON.stringify(reason));
    const risks = [...found.values()].flatMap((same) =>
      same.slice(0, 1).map(({ reason }) => ({
        ...reason,
        nodes: distinct(same.flatMap(({ lost }) => lost?.node.name ?? [])),
        edits: [],
      })),
    );
    return [...risks, ...this.#preemptionRisks(subject)];
  }

  /** Returns the longest time for which a failover of the deployment waits for a lease. */
  leaseWaitMs(subject: Subject): number {
    const needs = needsOfSpec(subject.spec);
    const hosts = this.#hosts.get(deploymentName(subject.spec));
    const machines = [...(hosts ?? this.#machines.filter((machine) => isCandidate(machine, needs)))];
    return expiryWaitMs(machines.reduce((longest, one) => Math.max(longest, one.leaseMs), leaseMs));
  }

  /** `lost` is undefined if the replica's machine is not chosen yet. */
  #reasons(subject: Subject): readonly { readonly lost?: Machine; readonly reason: Reason }[] {
    const { spec } = subject;
    const needs = needsOfSpec(spec);
    const at = (lost: Machine, reason: Reason | undefined) =>
      reason === undefined ? [] : [{ lost, reason }];
    const serving = this.#servingOn(subject);
    const hosts = distinct(placedReplicas(subject).map(({ nodeName }) => nodeName));
    if (hosts.length > 1 && isOutsideView(this.#admissions.load, hosts)) return [];
    if (serving.length === 0) return needs.failover === "none" ? [] : this.#unplacedReasons(subject, needs);
    if (spec.template.copies !== undefined && spec.replicas > 1)
      return serving.flatMap((lost) =>
        lost.replicas
          .filter(({ deployment }) => deployment === needs.deployment)
          .flatMap(({ replica }) => this.#reasonAt(lost, subject, { ...needs, replica }) ?? [])
          .map((reason) => ({ lost, reason: { ...reason, isPartial: true as const } })),
      );
    const [only] = serving.length === 1 ? serving : [];
    // Other risks cover a replica that is not replaced.
    return only === undefined || needs.failover === "none"
      ? []
      : at(only, this.#reasonAt(only, subject, needs));
  }

  /** A replica that is not ready keeps no service running, unless none is ready yet. */
  #servingOn(subject: Subject): readonly Machine[] {
    const name = deploymentName(subject.spec);
    const { machines, rescheduled } = this.#admissions.load;
    if (subject.spec.job !== undefined) return [];
    if (rescheduled.has(name)) return [...(this.#hosts.get(name) ?? [])];
    const placed = placedReplicas(subject);
    const ready = placed.filter((one) => one.ready);
    const names = distinct((ready.length > 0 ? ready : placed).map(({ nodeName }) => nodeName));
    return names.flatMap((one) => machines.get(one) ?? []);
  }

  /** A planned replica, or the next run of a job, may be on any machine that admits it. */
  #unplacedReasons(subject: Subject, needs: ReplicaNeeds): readonly { lost?: Machine; reason: Reason }[] {
    const able = this.#admitting(needs);
    const isJob = subject.spec.job !== undefined;
    if (isJob && (!isPlanned(subject) || able.length === 1))
      return this.#machines.flatMap((lost) => {
        const reason = this.#reasonAt(lost, subject, needs);
        return reason === undefined ? [] : { lost, reason };
      });
    const others = isJob || able.length === 0 ? this.#machines : this.#withPreemption;
    for (const lost of new Set([...able, ...others])) {
      const reason = this.#reasonAt(lost, subject, needs);
      if (reason !== undefined) return [{ ...(able.length === 1 && able[0] === lost && { lost }), reason }];
    }
    return [];
  }

  #admitting(needs: ReplicaNeeds): readonly Machine[] {
    return this.#machines.filter((machine) => this.#admissions.admits(machine, needs));
  }

  /** Finds the losses after which preemption may evict all replicas, and leave none of them a place. */
  #preemptionRisks(subject: Subject): readonly Risk[] {
    if (this.#withPreemption.length === 0 || subject.spec.job !== undefined) return [];
    const needs = needsOfSpec(subject.spec);
    const placed = this.#servingOn(subject);
    // A planned replica that fits only one machine will run there. `#unplacedReasons` covers the others.
    const serving = placed.length > 0 ? placed : this.#admitting(needs);
    if (placed.length === 0 && serving.length !== 1) return [];
    const isFree = needs.failover === "any" && neighboursOf(needs.place).length === 0;
    const others = (isFree ? (this.#images.machinesOf(subject, serving) ?? this.#machines) : [])
      .values()
      .filter((machine) => this.#admissions.admits(machine, needs))
      .take(machinesForVictimMax)
      .toArray();
    const losses = this.#withPreemption.filter((lost) => {
      const [outage, surviving] = [this.#outage(lost), serving.filter((machine) => machine !== lost)];
      const mayLoseAll =
        surviving.length > 0 && surviving.every((machine) => outage.mayEvict(machine, needs));
      return mayLoseAll && !outage.hasAmpleRoom(needs, others);
    });
    const nodes = distinct(losses.map(({ node }) => node.name));
    return nodes.length === 0
      ? []
      : [{ cause: "preemption", nodes, objects: [], edits: [], isUncertain: true }];
  }

  /** Returns why the replica may not start again without the machine, or undefined if it is sure to start. */
  #reasonAt(lost: Machine, subject: Subject, needs: ReplicaNeeds): Reason | undefined {
    const outage = this.#outage(lost);
    const reason =
      needs.failover === "secondary"
        ? this.#secondaryReason(lost, subject, needs)
        : (this.#recoveryReason(lost, subject) ?? this.#placementReason(lost, subject, needs));
    // An eviction may remove the obstacle.
    const mayChange =
      outage.hasPreemption && ["capacity", "anti-affinity", "secondary"].includes(reason?.cause ?? "");
    return reason && mayChange ? { ...reason, isUncertain: true } : reason;
  }

  #placementReason(lost: Machine, subject: Subject, needs: ReplicaNeeds): Reason | undefined {
    const [admissions, outage] = [this.#admissions, this.#outage(lost)];
    const neighbours = neighboursOf(needs.place);
    const withImages = this.#images.machinesOf(subject, [lost]);
    const isSure = (machines: readonly Machine[]): boolean => this.#isSureNear(lost, needs, machines);
    if (isSure(withImages ?? this.#machines)) return undefined;
    if (withImages !== undefined && isSure(this.#machines)) return this.#images.reasonOf(subject);

    const candidates = this.#machines.filter((machine) => machine !== lost && isCandidate(machine, needs));
    if (candidates.length === 0) return { cause: "place", objects: [] };
    const allowed = candidates.filter((machine) => isAllowed(machine, needs));
    if (allowed.length === 0) return { cause: "policy", objects: [] };
    const conflicts = allowed.map((machine) => admissions.conflictsOn(machine, needs));
    if (conflicts.every(({ length }) => length > 0)) return conflictReason(conflicts.flat(), false);
    if (!allowed.some((machine) => admissions.admits(machine, needs)))
      return { cause: "capacity", objects: [] };
    if (neighbours.length > 0 && outage.isSure(needs, allowed))
      return { cause: "affinity", objects: neighbours, isUncertain: true };
    const rivals = outage.conflictsWith(needs);
    return rivals.length > 0
      ? conflictReason(rivals, true)
      : { cause: "capacity", objects: [], isUncertain: true };
  }

  /** Like `Outage.isSure`, with the replica's `runs=` constraints. */
  #isSureNear(lost: Machine, needs: ReplicaNeeds, machines: readonly Machine[]): boolean {
    const outage = this.#outage(lost);
    const neighbours = neighboursOf(needs.place);
    if (neighbours.length === 0) return outage.isSure(needs, machines);
    const hostsOf = (name: string): ReadonlySet<Machine> => this.#hosts.get(name) ?? new Set();
    const moving = neighbours.filter((name) =>
      hostsOf(name)
        .values()
        .every((host) => host === lost),
    );
    const near = machines.filter((machine) =>
      neighbours.every((name) => moving.includes(name) || hostsOf(name).has(machine)),
    );
    const [first] = moving.map((name) => this.#subjects.get(name));
    if (moving.length === 0) return outage.isSure(needs, near);
    if (first === undefined || moving.length > 1) return false;
    // The neighbour chooses its machine without regard to this replica.
    const leader = needsOfSpec(first.spec);
    const secondary = this.#secondaryOf(leader);
    const withImages = isPlanned(first) ? undefined : this.#images.machinesOf(first, [lost]);
    const places = (withImages ?? this.#machines).filter(
      (one) =>
        one !== lost &&
        (secondary ?? one.node.name) === one.node.name &&
        this.#admissions.admits(one, leader),
    );
    const isFollowed = (machine: Machine): boolean =>
      near.includes(machine) && outage.isSure(needs, [machine]);
    return leader.failover !== "none" && places.length > 0 && places.every(isFollowed);
  }

  #secondaryReason(lost: Machine, subject: Subject, needs: ReplicaNeeds): Reason | undefined {
    const [admissions, outage] = [this.#admissions, this.#outage(lost)];
    const isSure = (machine: Machine): boolean =>
      subject.spec.template.copies === undefined
        ? outage.isSure(needs, [machine])
        : outage.isSureForEach(needs, [machine]);
    if (this.#slotsOf(subject).length === 0) {
      // Any machine with room may get the second copy, if it also suits the volume's other users.
      const owners = this.#ownersOf(subject).map((owner) => ({ owner, own: needsOfSpec(owner.spec) }));
      const suitsOwners = (machine: Machine): boolean =>
        owners.every(({ own }) => admissions.admits(machine, own));
      const able = this.#admitting(needs).filter((machine) => machine !== lost && suitsOwners(machine));
      if (able.length === 0)
        return (
          this.#placementReason(lost, subject, needs) ??
          owners.flatMap(({ owner, own }) => this.#placementReason(lost, owner, own) ?? [])[0] ?? {
            cause: "capacity",
            objects: [],
            isUncertain: true,
          }
        );
      return able.every(isSure) ? undefined : { cause: "capacity", objects: [], isUncertain: true };
    }
    // data-risks.ts reports a missing second copy.
    const secondary = admissions.load.machines.get(this.#secondaryOf(needs) ?? "");
    if (secondary === undefined || !this.#isPrimary(lost, subject)) return undefined;
    const isNear = neighboursOf(needs.place).length === 0 || this.#isSureNear(lost, needs, [secondary]);
    if (isSure(secondary) && isNear)
      return this.#images.machinesOf(subject, [lost])?.includes(secondary) === false
        ? this.#images.reasonOf(subject)
        : undefined;
    const reason: Reason = { cause: "secondary", objects: [secondary.node.name] };
    return admissions.admits(secondary, needs) ? { ...reason, isUncertain: true } : reason;
  }

  /** A cohort that loses its quorum replaces no replica until a node recovers it. */
  #recoveryReason(lost: Machine, { spec, view }: Subject): Reason | undefined {
    // data-risks.ts reports the quorum of an exclusive deployment, which never recovers by itself.
    if (spec.guarantee === "exclusive") return undefined;
    const losesQuorum =
      view === undefined
        ? this.#machines.length < machinesForQuorum
        : view.tolerates === 0 && view.voters?.includes(lost.node.id) === true;
    if (!losesQuorum) return undefined;
    const others = this.#machines.filter((machine) => machine !== lost);
    const voters = others.filter(({ node }) => view?.voters?.includes(node.id));
    const first = voters.length > 0 ? voters : others;
    if (first.some(({ recovers }) => recovers)) return undefined;
    const isUncertain = view === undefined || others.some(({ recovers }) => recovers) || undefined;
    return {
      cause: "no-recovery",
      objects: first.map(({ node }) => node.name),
      ...omitUndefined({ isUncertain }),
    };
  }

  #ownersOf(subject: Subject): readonly Subject[] {
    return this.#owners.getOrInsertComputed(subject, () => ownersOf(subject, this.#fleet));
  }

  #slotsOf(subject: Subject): ReturnType<typeof activeCopies> {
    const { view } = this.#ownersOf(subject)[0] ?? subject;
    return view === undefined ? [] : activeCopies(view);
  }

  #isPrimary({ node }: Machine, subject: Subject): boolean {
    return this.#slotsOf(subject).some(({ copies }) =>
      copies.some((one) => one.isPrimary && one.node === node.id),
    );
  }

  #secondaryOf({ deployment = "", replica, failover }: ReplicaNeeds): string | undefined {
    const subject = failover === "secondary" ? this.#subjects.get(deployment) : undefined;
    if (subject === undefined) return undefined;
    const isGuest = subject.spec.template.copies === undefined;
    const slot = this.#slotsOf(subject).find((one) => isGuest || one.replica === replica);
    return slot && availableCopies(slot).find(({ isPrimary }) => !isPrimary)?.nodeName;
  }

  #outage(lost: Machine): Outage {
    return this.#outages.get(lost) ?? new Outage(this.#admissions, lost);
  }
}

function conflictReason(others: readonly ReplicaNeeds[], mayBeAvoided: boolean): Reason {
  const isUncertain = mayBeAvoided || others.some(({ deployment }) => deployment === undefined);
  return {
    cause: "anti-affinity",
    objects: distinct(others.map(({ deployment }) => deployment ?? "a deployment of another namespace")),
    ...(isUncertain && { isUncertain }),
  };
}
