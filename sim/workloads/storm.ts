/**
 * A storm: a seeded run of random user requests and faults on a small fleet, followed by a fault-free period
 * and the final checks.
 */
import { scanIntervalMs } from "../../src/core/bootstrap/recovery/leftover-scanner.ts";
import { defaultCohortOptions } from "../../src/core/cohort/options.ts";
import type { CohortState } from "../../src/core/cohort/state.ts";
import { deploymentName } from "../../src/model/deployment/spec.ts";
import { defined } from "../../src/model/assert.ts";
import {
  activity,
  changes,
  difference,
  isRefusedAfterFailure,
  replicatedActivity,
  isUneven,
  memberWithoutLeader,
} from "../checkers/convergence.ts";
import { ExclusiveChecker } from "../checkers/exclusive.ts";
import { imageDifference } from "../checkers/images.ts";
import { InPlaceChecker } from "../checkers/in-place.ts";
import { LostStateChecker } from "../checkers/lost-state.ts";
import { NetworkChecker, networkDifference } from "../checkers/network.ts";
import { memberCount, outlastKeepalives, QuietChecker } from "../checkers/quiet.ts";
import { SafetyChecker } from "../checkers/safety.ts";
import { SleepChecker } from "../checkers/sleep.ts";
import { missingMember, staleMember } from "../checkers/views.ts";
import { WatchChecker } from "../checkers/watch.ts";
import { WriteLedger } from "../checkers/writes.ts";
import { randomStream } from "../world/random-stream.ts";
import { farLink, lanLink, World } from "../world/world.ts";
import { DocumentUsers } from "./documents.ts";
import { Faults } from "./faults.ts";
import { MovingTags } from "./moving-tags.ts";
import type { Feature } from "./features.ts";
import { isFailing, profileOf, type Profile } from "./profile.ts";
import { StoreClients } from "./stores.ts";
import { ConfirmingOperator, hasLostQuorum } from "./confirming-operator.ts";
import { Users } from "./users.ts";
import { staleFiles } from "./extra-fields.ts";
import { HistoryChecker } from "../checkers/history.ts";
import { smallDisk } from "./placement-fields.ts";
import { isExempt } from "../checkers/exemptions.ts";

export interface StormOptions {
  readonly seed: number;
  readonly trace?: (line: string) => void;
  /** Overrides for the profile that the seed selects. */
  readonly profile?: Partial<Profile>;
  /** Runs the seed's storm on a larger fleet with partial views. */
  readonly large?: { readonly nodes: number; readonly viewSize: number } | undefined;
}

export interface StormResult {
  readonly seed: number;
  /** The faults and features that took effect. */
  readonly occurred: readonly string[];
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
 * Matches the violations that follow when a cohort loses committed entries: it reuses log indexes, promise IDs,
 * event numbers and fencing tokens, and may have forgotten a running replica.
 */
const followsLostEntries = /(?<!watch )\bW(?:1|2|7|9|10):|watch W5:/;
/** These features take effect from a storm's start. */
const constantFeatures: readonly Feature[] = [
  "long round trips",
  "frequent snapshots",
  "automatic recovery",
  "full nodes",
  "disk reservations",
  "immovable replicas",
  "extra fields",
  "watch clients",
  "store clients",
  "documents",
];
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
/** How long the user waits for an election. */
const electionMs = 30_000;
const repairsMax = 10;
/**
 * The longest delay from when a leader learns of an imbalance until a replica moves to a less loaded node.
 */
const balanceMs = 5 * defaultCohortOptions.balanceMs + 35_000;
/** Time for one replica to move. */
const moveMs = 5_000;
const rebalanceRoundsMax = 6;
const stepMs = 250;
/** The probability in each step that a document is written. */
const documentRate = 0.05;

export async function storm({ seed, trace, large, profile: given }: StormOptions): Promise<StormResult> {
  const profile = profileOf(seed, {
    ...given,
    ...(large && { nodes: large.nodes, nodesMax: large.nodes + 4 }),
  });
  const { features, nodes } = profile;
  const sleep = features.has("sleeping replicas") ? new SleepChecker(seed) : undefined;
  const roundTripMs = 10 + randomStream(seed, "long round trips").int(391);
  const world = new World({
    seed,
    nodes,
    viewSize: large?.viewSize,
    link: features.has("long round trips") ? farLink(roundTripMs) : lanLink,
    runtimeFailures: features.has("runtime failure") ? 0.05 : 0,
    log: features.has("frequent snapshots")
      ? { entriesPerSnapshot: 8, tailEntries: 2 }
      : { entriesPerSnapshot: 200, tailEntries: 50 },
    capacity: features.has("disk reservations") ? smallDisk : undefined,
    behindNat: features.has("NAT") ? natOf(seed, nodes) : [],
    ...(features.has("automatic recovery") && { recoverAfterMs }),
    ...(sleep && { doubles: sleep.doubles }),
    ...(trace && { trace }),
  });
  world.trace(`features: ${[...features].join(", ")}`);
  for (const feature of constantFeatures) if (features.has(feature)) world.occurred.add(feature);
  try {
    return await new Storm(world, profile, sleep).play();
  } finally {
    await world.close();
  }
}

/** Returns the indexes of the machines behind NAT: the last one, and some others except the first. */
function natOf(seed: number, nodes: number): readonly number[] {
  const rng = randomStream(seed, "NAT");
  return Array.from({ length: nodes - 1 }, (_, at) => at + 2).filter(
    (index) => index === nodes || rng.int(5) < 2,
  );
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
  readonly #profile: Profile;
  readonly #safety: SafetyChecker;
  readonly #history: HistoryChecker;
  readonly #lostState: LostStateChecker;
  readonly #network: NetworkChecker;
  readonly #ledger: WriteLedger;
  readonly #exclusive: ExclusiveChecker | undefined;
  readonly #inPlace: InPlaceChecker | undefined;
  readonly #sleep: SleepChecker | undefined;
  readonly #users: Users;
  readonly #documents: DocumentUsers | undefined;
  readonly #store: StoreClients | undefined;
  readonly #tags: MovingTags | undefined;
  readonly #faults: Faults;

  constructor(world: World, profile: Profile, sleep: SleepChecker | undefined) {
    this.#sleep = sleep;
    this.#world = world;
    this.#profile = profile;
    this.#safety = new SafetyChecker(world);
    this.#history = new HistoryChecker(world);
    this.#lostState = new LostStateChecker(world);
    this.#network = new NetworkChecker(world);
    this.#ledger = new WriteLedger(world);
    const { features } = profile;
    this.#exclusive = features.has("exclusive deployment") ? new ExclusiveChecker(world) : undefined;
    this.#store = features.has("store clients")
      ? new StoreClients(
          world,
          randomStream(world.options.seed, "store clients"),
          this.#ledger.failedWrites,
          () => this.#faults.restored?.node,
        )
      : undefined;
    this.#documents = features.has("documents") ? new DocumentUsers(world, this.#ledger) : undefined;
    this.#faults = new Faults(world, this.#ledger, profile);
    this.#inPlace = features.has("immovable replicas")
      ? new InPlaceChecker(world, this.#faults.disturbed)
      : undefined;
    const onAcknowledged = (name: string): void => this.#faults.afterAcknowledgement(name);
    this.#tags = features.has("moved image tag") ? new MovingTags(world) : undefined;
    this.#users = new Users({ tags: this.#tags, world, ledger: this.#ledger, onAcknowledged }, profile);
  }

  async play(): Promise<StormResult> {
    const world = this.#world;
    const { features } = this.#profile;
    const problems: string[] = [];
    await world.boot();
    await this.#inPlace?.declare();
    world.sickness = world.runtimeFailures;
    // Unsynced writes are lost with the agent, so slow syncs put more at risk.
    if (features.has("kill at acknowledgement")) for (const node of world.nodes) node.syncMs = [5, 100];
    const watch = features.has("watch clients") ? new WatchChecker(world) : undefined;
    for (let at = 0; at < stormMs; at += stepMs) {
      this.#tags?.act();
      watch?.act();
      this.#sleep?.act(world);
      this.#users.act();
      this.#store?.act();
      this.#documents?.act(documentRate);
      await this.#faults.act();
      this.#recordFeatures();
      await world.run(stepMs);
      this.#runChecks();
    }
    world.sickness = 0;
    await this.#faults.end();
    if (this.#faults.restored !== undefined) await this.#recoverByHand();
    await this.#documents?.deleteLost(this.#faults.restored?.exempt ?? []);
    const operator = new ConfirmingOperator(world);
    if (this.#store !== undefined) problems.push(...(await this.#finishStore(this.#store, operator)));
    if (features.has("failing version")) await this.#repairFailingVersions(operator);
    const from = world.clock.now();
    // Observe after every simulated event, so that no short-lived state is missed. When three lineages merge,
    // the first can absorb the second and yield to the third within milliseconds.
    const { afterEvent } = world;
    if (features.has("nested partitions") || features.has("fault at a heal"))
      world.afterEvent = () => (afterEvent(), this.#ledger.observe());
    const hasConverged = await world.until(
      () => (operator.confirmIfAdvised(), this.#hasConverged()),
      convergeMs,
      stepMs,
    );
    world.afterEvent = afterEvent;
    const convergedMs = world.clock.now() - from;
    if (!hasConverged)
      problems.push(
        `not converged: ${difference(world, this.#ledger, this.#cohorts) ?? "some requests are still pending"}`,
      );
    else {
      await watch?.checkFinal(this.#exempt.map(({ spec }) => deploymentName(spec)));
      await this.#checkIdle(problems);
    }
    problems.push(...(await this.#violations(watch)), ...world.failures);
    return {
      seed: world.options.seed,
      occurred: [...world.occurred],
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

  /** Records the features that depend on what the users happen to request, or on the fleet's size. */
  #recordFeatures(): void {
    const { occurred, live, options } = this.#world;
    if (this.#users.failing.size > 0) occurred.add("failing version");
    if ((this.#exclusive?.count ?? 0) > 0) occurred.add("exclusive deployment");
    if (options.behindNat?.length !== 0) occurred.add("NAT");
    if (live.some(({ agent }) => agent?.reports().some(({ sleep }) => sleep === "asleep")))
      occurred.add("sleeping replicas");
  }

  /** All deployments that the fleet should run. */
  get #deployments(): readonly string[] {
    return [...this.#profile.deployments, ...(this.#inPlace === undefined ? [] : InPlaceChecker.names)];
  }

  /** The names of all cohorts that the users have asked for. */
  get #cohorts(): readonly string[] {
    return [
      ...this.#deployments,
      ...(this.#store === undefined ? [] : [StoreClients.cohort]),
      ...(this.#documents === undefined ? [] : DocumentUsers.cohorts),
    ];
  }

  /** The cohorts that may have lost entries with a restored disk. */
  get #exempt(): readonly CohortState[] {
    return this.#faults.restored?.exempt ?? [];
  }

  /** Runs the checkers' last checks, and returns all their violations that no restored disk explains. */
  async #violations(watch: WatchChecker | undefined): Promise<readonly string[]> {
    const isStoreRolledBack = this.#exempt.some(({ spec }) => spec.name === StoreClients.cohort);
    const names = this.#exempt.map(({ spec }) => deploymentName(spec));
    const mentions = [...names, ...this.#exempt.map(({ deployment }) => deployment)];
    const isOfRevived = (violation: string): boolean =>
      /\bW[27]:/.test(violation) &&
      (this.#faults.restored?.revived ?? []).some((one) => violation.includes(one));
    const isOfFork = (violation: string): boolean =>
      followsLostEntries.test(violation) && mentions.some((one) => violation.includes(one));
    for (const { spec } of this.#exempt)
      for (const writes of [this.#ledger, this.#documents])
        writes?.markRestoredSince(spec.name, this.#faults.restored?.takenAt ?? 0);
    const documents = (await this.#documents?.checkFinal()) ?? [];
    await this.#ledger.checkFinal(this.#deployments);
    return [
      ...this.#safety.violations
        .filter((one) => !isExempt("log forked by a restore", isOfFork(one)))
        .filter((one) => !isExempt("ended lineage revived by a restore", isOfRevived(one))),
      ...[...(this.#exclusive?.violations ?? [])].filter(
        (one) => !isExempt("second instance after a restore", isOfFork(one)),
      ),
      ...(watch?.violations ?? []).filter((one) => !isExempt("watch after a restore", isOfFork(one))),
      ...this.#lostState.violations(this.#faults.restored?.node.name),
      ...this.#network.violations,
      ...this.#faults.quorum.violations(),
      ...this.#history.finish(names),
      ...this.#ledger.violations,
      ...documents,
      ...(this.#store?.checker.violations ?? []).filter(
        () => !isExempt("store rolled back by a restore", isStoreRolledBack),
      ),
      ...(this.#inPlace?.violations ?? []),
      ...(this.#sleep?.violations ?? []),
    ];
  }

  /** Runs `muster recover` for each deployment whose voters have lost too much to elect a leader. */
  async #recoverByHand(): Promise<void> {
    const world = this.#world;
    const leaderless = (): readonly string[] => {
      this.#runChecks();
      return this.#deployments.filter((name) => this.#needsRecovery(name));
    };
    await this.#confirmLostVoters();
    if (world.options.recoverAfterMs !== undefined && leaderless().length === 0) return;
    // Members of superseded cohorts hide a lost cohort until the next scan removes them.
    const scannedAt = world.clock.now() + scanIntervalMs;
    await world.until(() => leaderless().length === 0 && world.clock.now() > scannedAt, electionMs, stepMs);
    for (const name of leaderless()) {
      if (!isExempt("recovery by hand after a restore", this.#faults.restored !== undefined)) return;
      const { deployments } = defined(world.live[0]?.agent, "an agent");
      const outcome = await world.settle(
        deployments.recover({ namespace: "default", name }, false),
        electionMs,
      );
      world.trace(`recover ${name}: ${JSON.stringify(outcome)}`);
    }
  }

  /** Runs `muster recover --lost-are-off` if a destroyed voter and the restored one have left no quorum. */
  async #confirmLostVoters(): Promise<void> {
    const world = this.#world;
    if (!hasLostQuorum(world)) return;
    const hasQuorum = await world.until(() => (this.#runChecks(), !hasLostQuorum(world)), electionMs, stepMs);
    if (isExempt("recovery by hand after a restore", !hasQuorum))
      await world.settle(defined(world.live[0]?.agent, "an agent").fleet.confirmOff(), electionMs);
  }

  /** Returns the problem if the store's clients make no progress, even after the remedies that errors advise. */
  async #finishStore(store: StoreClients, operator: ConfirmingOperator): Promise<readonly string[]> {
    const awaitProgress = () => store.awaitProgress(() => (operator.confirmIfAdvised(), this.#runChecks()));
    await store.forgetLostWitnesses();
    let problems = await awaitProgress();
    if (
      problems.length > 0 &&
      isExempt("store rolled back by a restore", this.#faults.restored !== undefined) &&
      (await store.recoverIfLost())
    )
      problems = await awaitProgress();
    store.stop();
    return problems;
  }

  #needsRecovery(name: string): boolean {
    const world = this.#world;
    if (this.#ledger.activeCohort(name) !== undefined) return false;
    const isRunning = world.running().some(({ deployment }) => deployment === `default/${name}`);
    if (isRunning || memberWithoutLeader(world, name) !== undefined)
      return world.options.recoverAfterMs === undefined;
    // Without a member or a replica, no node notices that the voters have lost the cohort.
    const configured = world.live.flatMap(({ routes }) => [
      ...routes.privateDeployments,
      ...routes.services.values().map((one) => one.name),
    ]);
    return configured.includes(`default/${name}`);
  }

  /**
   * Waits for failing versions to be rolled back. Declares a working version for each deployment that has no
   * earlier version to roll back to.
   */
  async #repairFailingVersions(operator: ConfirmingOperator): Promise<void> {
    const isOver = (): boolean => {
      operator.confirmIfAdvised();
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
    this.#faults.restored?.observe();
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
      this.#users.pending + (this.#documents?.pending ?? 0) === 0 &&
      difference(this.#world, this.#ledger, this.#cohorts) === undefined
    );
  }

  #isAboutToSleep(): boolean {
    return this.#deployments
      .flatMap((name) => this.#ledger.activeCohort(name) ?? [])
      .filter(({ spec }) => spec.sleep !== undefined)
      .some(({ promises }) => promises.values().some(({ ready, sleep }) => ready && sleep !== "asleep"));
  }

  #isUpdating(): boolean {
    return this.#deployments
      .flatMap((name) => this.#ledger.activeCohort(name) ?? [])
      .some(({ rollout, spec }) => rollout?.isUnderWay === true && spec.replicas > 0);
  }

  /** An update that waits for capacity keeps its old replicas, even those that restart again and again. */
  #keepsFailingReplica(): boolean {
    return this.#deployments
      .flatMap((name) => this.#ledger.activeCohort(name) ?? [])
      .filter(({ unplaced }) => unplaced.key !== "")
      .some(({ promises, rollout }) =>
        rollout?.former.some(
          ({ template, templateHash }) =>
            isFailing(template) && promises.values().some((one) => one.templateHash === templateHash),
        ),
      );
  }

  /** Lets the converged fleet settle, then checks that nothing changes and that it sends few messages. */
  async #checkIdle(problems: string[]): Promise<void> {
    const world = this.#world;
    // The fleet has to converge despite runtime failures, but their retries can outlast any fixed wait.
    world.runtimeFailures = 0;
    const members = memberCount(world);
    await world.run(settleMs);
    // The leader records a new reason when the refusal ends, even if the replica still has no room.
    await world.until(() => !isRefusedAfterFailure(world), failureMs, stepMs);
    // An update that waits for capacity counts as converged, but may continue after the leader's next attempt.
    await world.until(() => !this.#isUpdating(), failureMs, stepMs);
    // A replica with an init container takes seconds to move, and the load already looks even meanwhile.
    await world.until(() => this.#hasConverged(), moveMs, stepMs);
    // A replica that has just moved is awake until its idle time has passed.
    await world.until(() => !this.#isAboutToSleep(), moveMs, stepMs);
    // Replicas may move one by one for as long as the load is uneven.
    let before = await replicatedActivity(world, moveMs);
    for (let turn = 0, last = ""; isUneven(world) && last !== before && turn < rebalanceRoundsMax; turn++) {
      last = before;
      // Virtual time is expensive in a large fleet, so its wait ends once the load is even.
      if (world.options.viewSize === undefined) await world.run(balanceMs);
      else await world.until(() => !isUneven(world) && this.#hasConverged(), balanceMs, moveMs);
      // The last replica may still be moving.
      if (!isUneven(world)) await world.run(moveMs);
      before = await replicatedActivity(world, moveMs);
    }
    await outlastKeepalives(world, members);
    const quiet = new QuietChecker(world);
    await world.run(calmMs);
    this.#runChecks();
    const deployments = this.#deployments;
    const gone = difference(world, this.#ledger, this.#cohorts);
    if (gone !== undefined) problems.push(`diverged after convergence: ${gone}`);
    const routeDifference = networkDifference(world, this.#ledger, deployments);
    if (gone === undefined && routeDifference !== undefined) problems.push(`N2: ${routeDifference}`);
    const mixed = imageDifference(world, this.#ledger, deployments);
    if (mixed !== undefined) problems.push(mixed);
    problems.push(...staleFiles(world, this.#ledger, deployments));
    const after = activity(world);
    if (after !== before && !isExempt("old replica kept without capacity", this.#keepsFailingReplica()))
      problems.push(`state still changes after convergence:\n${changes(before, after)}`);
    problems.push(...quiet.violations(), ...viewProblems(world));
    this.#sleep?.checkIdle(world);
  }
}

/** The results that every kind of storm has. */
export type StormSummary = Omit<StormResult, "virtualMs" | "refused">;
