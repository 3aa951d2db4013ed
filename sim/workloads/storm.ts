/**
 * A storm: a seeded run of random user requests and faults on a small fleet, followed by a fault-free period
 * and the final checks.
 */
import type { LinkConditions } from "../../src/adapters/transports/memory-network.ts";
import { defaultCohortOptions } from "../../src/core/cohort/options.ts";
import { createRng, type Rng } from "../../src/core/rng.ts";
import { activity, changes, difference, isUneven } from "../checkers/convergence.ts";
import { ExclusiveChecker } from "../checkers/exclusive.ts";
import { imageDifference } from "../checkers/images.ts";
import { InPlaceChecker } from "../checkers/in-place.ts";
import { LostStateChecker } from "../checkers/lost-state.ts";
import { NetworkChecker, networkDifference } from "../checkers/network.ts";
import { QuietChecker } from "../checkers/quiet.ts";
import { SafetyChecker } from "../checkers/safety.ts";
import { SleepChecker } from "../checkers/sleep.ts";
import { missingMember, staleMember } from "../checkers/views.ts";
import { WatchChecker } from "../checkers/watch.ts";
import { WriteLedger } from "../checkers/writes.ts";
import { farLink, lanLink, World, type Doubles } from "../world/world.ts";
import { Faults } from "./faults.ts";
import { MovingTags } from "./moving-tags.ts";
import { PartitionSchedule } from "./partitions.ts";
import { partitionedProfile, profileOf, withSleep, type Profile, type Weights } from "./profile.ts";
import { Users } from "./users.ts";
import { staleFiles } from "./extra-fields.ts";
import { HistoryChecker } from "../checkers/history.ts";
import { placementOptionsOf } from "./placement-fields.ts";

export interface StormOptions {
  readonly seed: number;
  readonly trace?: (line: string) => void;
  readonly doubles?: Doubles;
  /** Overrides for the profile that the seed selects. */
  readonly profile?: Partial<Profile>;
  /** Runs watch clients that switch nodes until the fleet has converged. */
  readonly isWatched?: boolean;
  /** Runs the seed's storm on a larger fleet with partial views. */
  readonly large?: { readonly nodes: number; readonly viewSize: number } | undefined;
}

export interface StormResult {
  readonly seed: number;
  readonly profile: string;
  readonly nodes: number;
  readonly problems: readonly string[];
  readonly traceHash: string;
  readonly virtualMs: number;
  readonly acknowledged: number;
  readonly refused: number;
  readonly faults: number;
  readonly convergedMs: number;
}

const stormMs = 25_000;
/**
 * Matches violations of the invariants that cannot hold once most voters have lost their state: W1, W2, W3
 * and W7 (`checkers/safety.ts`) and X1 to X6 (`checkers/writes.ts`). W1 is included because a cohort that has
 * lost state reuses promise IDs.
 */
const voidedByDataLoss = /\b(?:W[1237]|X[1-6]):/;
const drainWeight = 6;
const majorityWeight = 6;
const recoverAfterMs = 3_000;
/**
 * Time limit for convergence: twice the longest retry backoff, plus the restart delay of a crash-looping
 * container.
 */
const convergeMs = 130_000;
/**
 * Time to wait before the fleet must be idle. The wait covers the longest retry backoff of an unschedulable
 * replica, because each retry may update the replica's status.
 */
const settleMs = 34_000;
const calmMs = 15_000;
/**
 * Enough time for a process that exits after two seconds to start four times, and for its replicas to be
 * replaced.
 */
const failureMs = 60_000;
const responseTimeoutMs = 5_000;
const repairsMax = 10;
/**
 * The longest delay from when a leader learns of an imbalance until a replica moves to a less loaded node.
 */
const balanceMs = 5 * defaultCohortOptions.balanceMs + 35_000;
/** Time for one replica to move. */
const moveMs = 5_000;
const rebalanceRoundsMax = 6;
const stepMs = 250;

export async function storm(options: StormOptions): Promise<StormResult> {
  const rng = createRng(options.seed);
  const drawn: Profile = { ...profileOf(rng), ...options.profile };
  // Every fifth fleet drains nodes, unless the caller gives a profile.
  const isDrained = options.seed % 5 === 3 && options.profile === undefined;
  const drain = isDrained ? drainWeight : drawn.weights.drain;
  // In every fourth fleet, deployments lose their quorum and are recovered.
  const testsQuorumLoss = options.seed % 4 === 1 && options.profile === undefined;
  const majority = testsQuorumLoss ? majorityWeight : drawn.weights.majority;
  // Half of the fleets that test quorum loss have one exclusive deployment. In the other half, a node may
  // return with an old disk.
  const isExclusive = testsQuorumLoss && options.seed % 8 === 5;
  // Every eighth fleet has repeated partitions.
  const isPartitioned = [10, 15].includes(options.seed % 16) && options.profile === undefined;
  const stormy = {
    ...drawn,
    ...(testsQuorumLoss ? { recoverAfterMs } : {}),
    ...(isExclusive ? { exclusive: drawn.deployments.slice(0, 1) } : { hasOldDisks: testsQuorumLoss }),
    ...(testsQuorumLoss || options.profile !== undefined ? {} : extraFaultsOf(options.seed, drawn)),
    weights: { ...drawn.weights, drain, majority },
  };
  const chosen = isPartitioned ? { ...partitionedProfile(drawn), recoverAfterMs } : stormy;
  // About every fourth fleet has sleeping replicas.
  const sleeps =
    [3, 4, 11, 14, 17].includes(options.seed % 19) && (options.profile ?? options.doubles) === undefined;
  // Lower seeds have no extra fields, so that the regression seeds among them keep their storms.
  const hasExtraFields = options.seed > 20_000 && options.seed % 3 === 0 && options.profile === undefined;
  const { large } = options;
  const size = large && { nodes: large.nodes, nodesMax: large.nodes + chosen.nodesMax - chosen.nodes };
  const profile = { ...(sleeps ? withSleep(chosen) : chosen), hasExtraFields, ...size };
  const sleep = sleeps ? new SleepChecker(options.seed) : undefined;
  const doubles = options.doubles ?? sleep?.doubles;
  const world = new World({
    seed: options.seed,
    nodes: profile.nodes,
    viewSize: large?.viewSize,
    link: options.profile === undefined ? linkOf(options.seed) : lanLink,
    runtimeFailures: profile.runtimeFailures,
    log: profile.log,
    ...placementOptionsOf(options.seed),
    behindNat: options.profile === undefined ? natOf(options.seed, profile) : undefined,
    ...(profile.recoverAfterMs === undefined ? {} : { recoverAfterMs: profile.recoverAfterMs }),
    ...(doubles === undefined ? {} : { doubles }),
    ...(options.trace === undefined ? {} : { trace: options.trace }),
  });
  world.trace(`profile ${profile.name}`);
  if (world.options.link !== lanLink) world.trace("with long round trips");
  if (profile.log.entriesPerSnapshot < 10) world.trace("with frequent snapshots");
  if (profile.exclusive !== undefined) world.trace("with an exclusive deployment");
  try {
    return await new Storm(world, rng, profile, sleep).play(options);
  } finally {
    await world.close();
  }
}

/**
 * Returns the machines behind NAT, in two of eleven fleets. Lower seeds have none, so that the regression seeds
 * among them keep their storms.
 */
function natOf(seed: number, { nodes }: Profile): readonly number[] | undefined {
  if (seed < 22_000 || ![2, 3].includes(seed % 11)) return undefined;
  const rng = createRng(seed ^ 0x4e4154);
  return Array.from({ length: nodes - 1 }, (_, at) => at + 2).filter(
    (index) => index === nodes || rng.int(5) < 2,
  );
}

/** Returns the network conditions. Every seventh fleet has an RTT of 10 to 400 ms. */
function linkOf(seed: number): LinkConditions {
  return seed % 7 === 3 ? farLink(10 + createRng(~seed).int(391)) : lanLink;
}

/**
 * Returns the extra faults for a seed: label changes in one fifth of the fleets, and failing versions in
 * another fifth.
 */
function extraFaultsOf(seed: number, { deployments }: Profile): Partial<Profile> {
  if (seed % 5 === 1) return { badVersions: 0.4 };
  if (seed % 5 !== 2) return {};
  return { place: Object.fromEntries(deployments.map((name) => [name, { on: ["disk!=hdd"] }])) };
}

/** Returns a violation if a partial view is still wrong in an idle fleet. */
function viewProblems({ live, options: { viewSize } }: World): readonly string[] {
  if (viewSize === undefined) return [];
  const views = live.map(({ id, agent }) => ({ id, view: agent?.discovery.sample() ?? [] }));
  const problem = missingMember(views, viewSize) ?? staleMember(views);
  return problem === undefined ? [] : [`wrong view: ${problem}`];
}

class Storm {
  readonly #world: World;
  readonly #rng: Rng;
  readonly #profile: Profile;
  readonly #safety: SafetyChecker;
  readonly #history: HistoryChecker;
  readonly #lostState: LostStateChecker;
  readonly #network: NetworkChecker;
  readonly #ledger: WriteLedger;
  readonly #exclusive: ExclusiveChecker | undefined;
  #inPlace: InPlaceChecker | undefined;
  readonly #sleep: SleepChecker | undefined;
  readonly #users: Users;
  readonly #tags: MovingTags;
  readonly #faults: Faults;

  constructor(world: World, rng: Rng, profile: Profile, sleep: SleepChecker | undefined) {
    this.#sleep = sleep;
    this.#world = world;
    this.#rng = rng;
    this.#profile = profile;
    this.#safety = new SafetyChecker(world);
    this.#history = new HistoryChecker(world);
    this.#lostState = new LostStateChecker(world);
    this.#network = new NetworkChecker(world);
    this.#ledger = new WriteLedger(world);
    this.#exclusive = profile.exclusive === undefined ? undefined : new ExclusiveChecker(world);
    this.#faults = new Faults({ world, rng, ledger: this.#ledger }, profile);
    const onAcknowledged = (name: string): void => this.#faults.afterAcknowledgement(name);
    this.#tags = new MovingTags(world, world.options.seed);
    this.#users = new Users({ tags: this.#tags, world, rng, ledger: this.#ledger, onAcknowledged }, profile);
  }

  async play({ seed, isWatched = false }: StormOptions): Promise<StormResult> {
    const world = this.#world;
    const problems: string[] = [];
    await world.boot();
    world.sickness = this.#profile.runtimeFailures;
    for (const node of world.nodes) node.syncMs = this.#profile.syncMs;
    const partitions = this.#profile.isPartitioned === true ? await this.#preparePartitions(seed) : undefined;
    const watch = isWatched ? new WatchChecker(world) : undefined;
    for (let at = 0; at < stormMs; at += stepMs) {
      partitions?.advance(at);
      this.#tags.act();
      watch?.act();
      this.#sleep?.act(world);
      await this.#act();
      await world.run(stepMs);
      this.#runChecks();
    }
    world.sickness = 0;
    await this.#faults.end();
    if (this.#profile.badVersions !== undefined) await this.#repairFailingVersions();
    const from = world.clock.now();
    // Observe after every simulated event, so that no short-lived state is missed. When three lineages merge,
    // the first can absorb the second and yield to the third within milliseconds.
    const { afterEvent } = world;
    if (partitions !== undefined) world.afterEvent = () => (afterEvent(), this.#ledger.observe());
    const hasConverged = await world.until(() => this.#hasConverged(), convergeMs, stepMs);
    world.afterEvent = afterEvent;
    const convergedMs = world.clock.now() - from;
    if (!hasConverged)
      problems.push(
        `not converged: ${difference(world, this.#ledger, this.#deployments) ?? "some requests are still pending"}`,
      );
    else {
      await watch?.checkFinal();
      await this.#checkIdle(problems);
    }
    this.#ledger.checkFinal(this.#deployments);
    const isKept = (violation: string): boolean =>
      !this.#faults.hasForgotten || !voidedByDataLoss.test(violation);
    problems.push(
      ...this.#safety.violations.filter(isKept),
      ...(this.#faults.hasForgotten ? [] : this.#lostState.violations()),
      ...this.#network.violations,
      ...this.#history.finish(this.#faults.hasForgotten),
      ...this.#ledger.violations.filter(isKept),
      ...(this.#exclusive?.violations ?? []),
      ...(this.#inPlace?.violations ?? []),
      ...(this.#sleep?.violations ?? []),
      ...(watch?.violations ?? []),
      ...world.failures,
    );
    return {
      seed,
      profile: this.#profile.name,
      nodes: world.nodes.length,
      problems,
      traceHash: world.traceHash,
      virtualMs: world.clock.now(),
      acknowledged: this.#users.acknowledged,
      refused: this.#users.refused,
      faults: this.#faults.count,
      convergedMs,
    };
  }

  async #preparePartitions(seed: number): Promise<PartitionSchedule> {
    this.#ledger.canTie = true;
    this.#inPlace = new InPlaceChecker(this.#world);
    await this.#inPlace.declare();
    return new PartitionSchedule(this.#world, seed);
  }

  /** All deployments that the fleet should run. */
  get #deployments(): readonly string[] {
    return [...this.#profile.deployments, ...(this.#inPlace === undefined ? [] : InPlaceChecker.names)];
  }

  /**
   * Waits for failing versions to be rolled back. Declares a working version for each deployment that has no
   * earlier version to roll back to.
   */
  async #repairFailingVersions(): Promise<void> {
    const isOver = (): boolean => {
      this.#runChecks();
      // A creation is acknowledged before any cohort member has applied it.
      if (this.#ledger.hasUnappliedWrite(this.#world.clock.now() - responseTimeoutMs)) return false;
      // A pending request may declare another failing version.
      return this.#users.pending === 0 && this.#users.failing.size === 0;
    };
    let isRepaired = await this.#world.until(isOver, failureMs, stepMs);
    for (let attempt = 0; !isRepaired && attempt < repairsMax; attempt++) {
      this.#users.repair();
      isRepaired = await this.#world.until(isOver, responseTimeoutMs, stepMs);
    }
  }

  #runChecks(): void {
    this.#safety.check();
    this.#network.check();
    this.#history.check();
    this.#lostState.observe();
    this.#inPlace?.check();
    this.#ledger.observe();
  }

  #hasConverged(): boolean {
    this.#runChecks();
    return (
      this.#users.pending === 0 && difference(this.#world, this.#ledger, this.#deployments) === undefined
    );
  }

  #isAboutToSleep(): boolean {
    return this.#deployments
      .flatMap((name) => this.#ledger.activeCohort(name) ?? [])
      .filter(({ spec }) => spec.sleep !== undefined)
      .some(({ promises }) => promises.values().some(({ ready, sleep }) => ready && sleep !== "asleep"));
  }

  /** Lets the converged fleet settle, then checks that nothing changes and that it sends few messages. */
  async #checkIdle(problems: string[]): Promise<void> {
    const world = this.#world;
    // The fleet has to converge despite runtime failures, but their retries can outlast any fixed wait.
    world.runtimeFailures = 0;
    await world.run(settleMs);
    // A replica with an init container takes seconds to move, and the load already looks even meanwhile.
    await world.until(() => this.#hasConverged(), moveMs, stepMs);
    // A replica that has just moved is awake until its idle time has passed.
    await world.until(() => !this.#isAboutToSleep(), moveMs, stepMs);
    // Replicas may move one by one for as long as the load is uneven.
    let before = activity(world);
    for (let turn = 0, last = ""; isUneven(world) && last !== before && turn < rebalanceRoundsMax; turn++) {
      last = before;
      // Virtual time is expensive in a large fleet, so its wait ends once the load is even.
      if (world.options.viewSize === undefined) await world.run(balanceMs);
      else await world.until(() => !isUneven(world) && this.#hasConverged(), balanceMs, moveMs);
      // The last replica may still be moving.
      if (!isUneven(world)) await world.run(moveMs);
      before = activity(world);
    }
    const quiet = new QuietChecker(world);
    await world.run(calmMs);
    this.#runChecks();
    const deployments = this.#deployments;
    const gone = difference(world, this.#ledger, deployments);
    if (gone !== undefined) problems.push(`diverged after convergence: ${gone}`);
    const routeDifference = networkDifference(world, this.#ledger, deployments);
    if (gone === undefined && routeDifference !== undefined) problems.push(`N2: ${routeDifference}`);
    const mixed = imageDifference(world, this.#ledger, deployments);
    if (mixed !== undefined) problems.push(mixed);
    problems.push(...staleFiles(world, this.#ledger, deployments));
    const after = activity(world);
    if (after !== before) problems.push(`state still changes after convergence:\n${changes(before, after)}`);
    problems.push(...quiet.violations(), ...viewProblems(world));
    this.#sleep?.checkIdle(world);
  }

  async #act(): Promise<void> {
    let roll = this.#rng.int(100);
    for (const kind of kinds) {
      roll -= this.#profile.weights[kind];
      if (roll >= 0) continue;
      if (kind === "request") this.#users.act();
      else await this.#faults.act(kind);
      return;
    }
  }
}

const kinds = [
  "request",
  "powerOff",
  "killAgent",
  "bringBack",
  "cut",
  "heal",
  "crashContainer",
  "weather",
  "stopAgent",
  "fillDisk",
  "slowDisk",
  "skewClock",
  "join",
  "leave",
  "destroy",
  "setBack",
  "drain",
  "majority",
] as const satisfies readonly (keyof Weights)[];

/** The results that every kind of storm has. */
export type StormSummary = Pick<
  StormResult,
  "seed" | "nodes" | "problems" | "acknowledged" | "faults" | "convergedMs" | "traceHash"
> & { readonly profile: string };
