/**
 * Failure injection that measures how long a deployment takes to recover. A deployment counts as recovered
 * only when the state that a live node returns matches the processes that really run on the machines.
 */
import type { DeploymentKey } from "../api/deployments.ts";
import { LabError } from "./errors.ts";
import type { Lab } from "./lab.ts";
import { innerPid, isAlive, killProcess } from "./processes.ts";
import type { CohortView, DeploymentView, ReplicaView } from "../model/views.ts";
import { until } from "./until.ts";
import {
  DeploymentObserver,
  showsKilledVm,
  sleepsWithoutProcess,
  type LiveContainer,
} from "./deployment-observer.ts";

/**
 * The kinds of failure that run by default. `replica` kills a container's main process. `holder` cuts the
 * power of a node that runs a replica, and `steward` cuts the power of the deployment's leader.
 */
export const singleVictims = ["replica", "holder", "steward"] as const;
/**
 * `agent` kills only the agent of a machine that runs replicas. `majority` cuts the power of a majority of
 * the voters simultaneously. `all-but-one` cuts the power of all machines except one voter or learner that is
 * not the leader.
 */
export const victims = [...singleVictims, "agent", "majority", "all-but-one"] as const;
export type Victim = (typeof victims)[number];

export interface ChaosRound {
  readonly killed: Victim;
  /** The first of `machines`. */
  readonly machine: string;
  readonly machines: readonly string[];
  /** Time from the kill until all desired replicas run on powered machines. */
  readonly wholeAfterMs: number;
  /**
   * The part of `wholeAfterMs` that is the configured `--recover-after` wait. Omitted if a majority of the
   * voters survived.
   */
  readonly recoverAfterMs?: number;
  /** Time from restoring power until the fleet, cohort and deployment are back in their original state. */
  readonly restoredAfterMs: number;
  /**
   * For a killed agent: how long it was down, and how many of the deployment's containers kept running on its
   * machine.
   */
  readonly agent?: { readonly awayMs: number; readonly containers: number };
}

export interface ChaosOptions {
  readonly key: DeploymentKey;
  readonly victim: Victim;
  /** Timeout for recovery, and separately for the return to the original state. */
  readonly timeoutMs: number;
  /** Returns a random number in [0, 1), used to choose the victim. */
  readonly rng: () => number;
  /** Aborts the wait. The machine's power is still restored. */
  readonly signal: AbortSignal;
}

const nodeListRetryMs = 100;

/**
 * Resolves when all machines are alive, every voter has the complete Raft log, and exactly the desired
 * replicas run.
 */
export async function waitRestored(
  lab: Lab,
  { key, timeoutMs, signal }: Pick<ChaosOptions, "key" | "timeoutMs" | "signal">,
): Promise<void> {
  const observer = new DeploymentObserver(lab, key);
  const what = `${key.namespace}/${key.name} and its cohort are healthy`;
  // With partial views, each node list counts against the limit of fleet-wide queries.
  const unconfirmed = new Set(lab.machines.map(({ name }) => name));
  await until(what, { timeoutMs, signal }, async () => {
    for (const name of unconfirmed) {
      const nodes = await observer.nodesSeenBy(name);
      const isMissing = nodes?.some(({ status }) => status !== "alive" && status !== "left");
      if (nodes === undefined || isMissing || nodes.length < lab.machines.length) {
        await Bun.sleep(nodeListRetryMs);
        return `${name} does not ${nodes === undefined ? "respond" : "see all machines"}`;
      }
      unconfirmed.delete(name);
    }
    const view = await observer.deployment();
    const cohort = await observer.cohort();
    if (view === undefined || cohort === undefined) return "no leader responds";
    const other = view.replicas.find((replica) => replica.phase !== "running");
    if (other !== undefined)
      return `replica ${other.replica} is ${other.phase}${other.message === undefined ? "" : `: ${other.message}`}`;
    return observer.missing(view) ?? observer.surplus(view) ?? missingVoters(cohort, lab.machines.length);
  });
}

/** Runs one round: kills a victim, waits for recovery, restores power, and waits for the original state. */
export async function chaosRound(lab: Lab, options: ChaosOptions): Promise<ChaosRound> {
  const { key, victim } = options;
  const observer = new DeploymentObserver(lab, key);
  const view = await observer.mustSee();
  const cohort = await observer.cohort();
  const leader = cohort?.members.find((member) => member.roles.includes("steward"))?.name;
  if (cohort === undefined || leader === undefined)
    throw new LabError(`cannot inject a failure: the deployment ${key.name} has no leader`, {
      code: "unsuitable",
      what: "steward",
    });
  if (victim === "agent") {
    const holders = holdersOf(view);
    // Prefer the leader's agent, because the death of that agent is the worst case.
    return agentRound(lab, holders.includes(leader) ? leader : pick(holders, options.rng), options);
  }
  const injection = chooseInjection(lab, view, { ...options, cohort, leader });
  const isMajorityLost = !hasMajority(cohort, (name) => !injection.poweredOff.includes(name));
  if (injection.poweredOff.length === lab.machines.length)
    throw new LabError(
      `the lab has ${lab.machines.length === 1 ? "one machine" : `${lab.machines.length} machines`}, and this failure would leave no machine running`,
      { code: "unsuitable", what: victim },
      { next: "create a larger lab: muster lab down, then muster lab up 3" },
    );
  if (isMajorityLost && view.spec.guarantee === "exclusive")
    throw new LabError(
      `the deployment ${key.name} cannot recover from this failure: it has guarantee: exclusive, and would lose a majority of its Raft voters`,
      { code: "unsuitable", what: victim },
      { next: "in a lab of three or more machines, --kill holder powers off only one machine" },
    );
  const startedAt = performance.now();
  // The kill is not awaited here, because cleaning up after a machine takes as long as the failover that is
  // being measured.
  let failure: unknown;
  const injected = injection.inject().catch((error: unknown) => {
    failure = error;
  });
  try {
    await until(`${key.namespace}/${key.name} has recovered`, options, async () => {
      if (failure !== undefined) throw failure;
      // Listing processes is cheaper than an API request, so query the nodes only once enough replicas are
      // running.
      if (!injection.hasHit()) return "the victim has not died yet";
      if (!sleepsWithoutProcess(view) && observer.live().length < view.desired)
        return `${observer.live().length} of ${view.desired} replicas are running`;
      const now = await observer.deployment();
      if (now === undefined) return "no node responds";
      if (injection.replica !== undefined && showsKilledVm(now, injection.replica))
        return "the VM has not restarted yet";
      const missing = observer.missing(now);
      if (missing !== undefined) return missing;
      // A leader that has lost its quorum takes a moment to notice, and meanwhile still reports the
      // deployment as healthy. So check that a majority of the voters has power.
      const cohort = await observer.cohort();
      return cohort !== undefined && hasMajority(cohort, (name) => lab.isOn(name))
        ? undefined
        : "most of its voters are without power";
    });
  } catch (error) {
    await injected;
    if (options.signal.aborted) await injection.repair();
    throw error;
  }
  const wholeAfterMs = performance.now() - startedAt;
  await injected;
  const restoringAt = performance.now();
  await injection.repair();
  await waitRestored(lab, options);
  const restoredAfterMs = performance.now() - restoringAt;
  const { recoverAfterMs } = lab;
  return {
    killed: victim,
    machine: injection.machines[0],
    machines: injection.machines,
    wholeAfterMs,
    ...(isMajorityLost && recoverAfterMs !== undefined ? { recoverAfterMs } : {}),
    restoredAfterMs,
  };
}

/**
 * How long a killed agent stays down. The time is long enough for the other nodes to detect the failure, but
 * shorter than the grace period after which the node's replicas would be replaced.
 */
const agentDownMs = 3_000;

/**
 * Kills an agent and restarts it. There is no recovery to wait for: the round fails if any container of the
 * deployment stopped or a new container started.
 */
async function agentRound(lab: Lab, machine: string, options: ChaosOptions): Promise<ChaosRound> {
  const observer = new DeploymentObserver(lab, options.key);
  const before = await containersToKeep(observer);
  const killedAt = performance.now();
  await lab.killAgent(machine);
  try {
    const waitOptions = { timeoutMs: Infinity, signal: options.signal };
    await until(`the agent of ${machine} had been down for ${agentDownMs / 1000} s`, waitOptions, async () =>
      performance.now() - killedAt < agentDownMs ? "it is too early" : undefined,
    );
  } finally {
    await lab.startAgent(machine);
  }
  const backAt = performance.now();
  await waitRestored(lab, options);
  const after = await containersToKeep(observer);
  const changes = [
    ...without(before, after).map((one) => `replica ${one.replica} stopped on ${one.machine}`),
    ...without(after, before).map((one) => `replica ${one.replica} started on ${one.machine}`),
  ];
  if (changes.length > 0)
    throw new LabError(
      `stopping an agent must not affect replicas, but while the agent of ${machine} was down, ${changes.join(", ")}`,
      { code: "disturbed", machine },
      {
        next: `muster lab exec ${machine} -- muster events ${options.key.namespace}/${options.key.name} says why`,
      },
    );
  return {
    killed: "agent",
    machine,
    machines: [machine],
    wholeAfterMs: 0,
    restoredAfterMs: performance.now() - backAt,
    agent: {
      awayMs: Math.round(backAt - killedAt),
      containers: before.filter((one) => one.machine === machine).length,
    },
  };
}

/**
 * Returns the containers that an agent restart must not change. With `sleep: stop`, every sleep replaces the
 * containers, so each replica on its machine stands in for its containers.
 */
async function containersToKeep(observer: DeploymentObserver): Promise<readonly LiveContainer[]> {
  const view = await observer.deployment();
  if (view?.spec.sleep?.mode !== "stop") return observer.live();
  return view.replicas.map(({ replica, nodeName }) => ({
    machine: nodeName,
    replica,
    container: `${nodeName}/${replica}`,
    pids: [],
  }));
}

/**
 * Returns the containers of `some` that are not in `others`. Compares by container name, which changes when a
 * container is restarted.
 */
function without(some: readonly LiveContainer[], others: readonly LiveContainer[]): readonly LiveContainer[] {
  const names = new Set(others.map(({ container }) => container));
  return some.filter(({ container }) => !names.has(container));
}

function holdersOf({ replicas }: DeploymentView): readonly string[] {
  return [...new Set(replicas.map((replica) => replica.nodeName))].toSorted();
}

interface Injection {
  /** The affected machines. */
  readonly machines: readonly [string, ...string[]];
  /** The affected machines that lose power. */
  readonly poweredOff: readonly string[];
  /** The replica whose process is killed, as it was before. */
  readonly replica?: ReplicaView;
  readonly hasHit: () => boolean;
  /** Injects the failure. May resolve well after the failure has taken effect. */
  readonly inject: () => Promise<void>;
  readonly repair: () => Promise<void>;
}

function chooseInjection(
  lab: Lab,
  view: DeploymentView,
  { victim, rng, cohort, leader }: ChaosOptions & { readonly cohort: CohortView; readonly leader: string },
): Injection {
  if (victim === "replica") {
    const replica = pick(view.replicas, rng);
    const pids = new DeploymentObserver(lab, view).processesOf(replica);
    const first = pids.find((pid) => innerPid(pid) === 1) ?? pids[0];
    if (first === undefined)
      throw new LabError(
        `the replica of ${view.name} on ${replica.nodeName} has no running process to kill`,
        { code: "unsuitable", what: "replica" },
      );
    const inject = async (): Promise<void> => {
      const containers = lab.containersOf(replica.nodeName);
      killProcess(first);
      for (const [container, members] of containers)
        if (members.includes(first)) lab.thaw(replica.nodeName, container);
    };
    const hasHit = (): boolean => !isAlive(first);
    return { machines: [replica.nodeName], poweredOff: [], replica, hasHit, inject, repair: async () => {} };
  }
  if (victim === "majority") {
    const voters = votersOf(cohort).map(({ name }) => name);
    // Kill just enough voters that the rest have no quorum.
    return powerCut(lab, sample(voters, Math.ceil(voters.length / 2), rng));
  }
  if (victim === "all-but-one") {
    const successors = membersWithLog(cohort).filter(({ name }) => name !== leader);
    const left = successors.length === 0 ? undefined : pick(successors, rng).name;
    return powerCut(
      lab,
      lab.machines.map(({ name }) => name).filter((name) => name !== left),
    );
  }
  const holders = holdersOf(view);
  const others = holders.filter((name) => name !== leader);
  return powerCut(lab, [victim === "steward" ? leader : pick(others.length > 0 ? others : holders, rng)]);
}

/** Cuts the power of all the named machines simultaneously. */
function powerCut(lab: Lab, names: readonly string[]): Injection {
  const [first, ...rest] = names;
  if (first === undefined)
    throw new LabError("the lab has no machine to kill for this kind of failure", {
      code: "unsuitable",
      what: "victim",
    });
  return {
    machines: [first, ...rest],
    poweredOff: names,
    hasHit: () => names.every((name) => !lab.isOn(name)),
    inject: () => lab.kill(...names),
    repair: async () => {
      await Promise.all(names.map((name) => lab.start(name)));
    },
  };
}

function sample(from: readonly string[], count: number, rng: () => number): readonly string[] {
  const left = [...from];
  const chosen: string[] = [];
  while (chosen.length < count) {
    const one = pick(left, rng);
    left.splice(left.indexOf(one), 1);
    chosen.push(one);
  }
  return chosen.toSorted();
}

function pick<T>(from: readonly T[], rng: () => number): T {
  const chosen = from[Math.floor(rng() * from.length)];
  if (chosen !== undefined) return chosen;
  throw new LabError("the deployment has no replica or node to kill for this kind of failure", {
    code: "unsuitable",
    what: "victim",
  });
}

type MemberView = CohortView["members"][number];

function votersOf({ members }: CohortView): readonly MemberView[] {
  return members.filter(({ roles }) => roles.includes("voter"));
}

/** Returns the cohort members that replicate the Raft log: voters and learners. */
function membersWithLog({ members }: CohortView): readonly MemberView[] {
  return members.filter(({ roles }) => roles.includes("voter") || roles.includes("learner"));
}

function hasMajority(cohort: CohortView, isUp: (machine: string) => boolean): boolean {
  const voters = votersOf(cohort);
  return voters.filter(({ name }) => isUp(name)).length > voters.length / 2;
}

function missingVoters(cohort: CohortView, machines: number): string | undefined {
  const voters = votersOf(cohort);
  const withLog = membersWithLog(cohort);
  // With two machines, one is the only voter and the other is a learner.
  if (voters.length < (machines < 3 ? 1 : 3)) return `the cohort has only ${voters.length} of its voters`;
  if (withLog.length < Math.min(3, machines))
    return `the Raft log is on only ${withLog.length} of the machines`;
  const behind = withLog.find(
    ({ status, match }) => status !== "alive" || (match !== undefined && match < cohort.commitIndex),
  );
  return behind === undefined
    ? undefined
    : `the cohort member ${behind.name} is ${behind.status === "alive" ? "behind the leader's log" : behind.status}`;
}
