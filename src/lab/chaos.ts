/**
 * Breaks things on purpose and measures how long a deployment is not whole. What counts is what runs:
 * the answer of a node that lives must agree with the processes that are on the machines.
 */
import type { DeploymentKey } from "../api/deployments.ts";
import { LabError } from "./errors.ts";
import type { Lab } from "./lab.ts";
import { innerPid, isAlive, killProcess } from "./processes.ts";
import type { CohortView, DeploymentView } from "../model/views.ts";
import { until } from "./until.ts";
import { Witness, type LiveContainer } from "./witness.ts";

/** `replica`: a container's first process. `holder`, `steward`: the power of a machine that is one. */
export const singleVictims = ["replica", "holder", "steward"] as const;
/**
 * `agent`: the agent alone, of a machine that runs replicas. `majority`: the power of most voters at once.
 * `all-but-one`: of all machines but a voter or learner that does not lead.
 */
export const victims = [...singleVictims, "agent", "majority", "all-but-one"] as const;
export type Victim = (typeof victims)[number];

export interface ChaosRound {
  readonly killed: Victim;
  /** The first of `machines`. */
  readonly machine: string;
  readonly machines: readonly string[];
  /** From the moment of the kill until all desired replicas run on machines that have power. */
  readonly wholeAfterMs: number;
  /** How much of that the machines were told to wait; absent where a majority of the voters was left. */
  readonly recoverAfterMs?: number;
  /** From giving the machine power again until fleet, cohort and deployment are as before. */
  readonly restoredAfterMs: number;
  /** Of a killed agent: how long its machine was without one, and how many containers of the deployment ran on there. */
  readonly agent?: { readonly awayMs: number; readonly containers: number };
}

export interface ChaosOptions {
  readonly key: DeploymentKey;
  readonly victim: Victim;
  /** How long to wait for whole, and then again for restored, before giving up. */
  readonly timeoutMs: number;
  /** A number in [0, 1) that chooses among the candidates. */
  readonly dice: () => number;
  /** Ends the waiting; the machine gets its power back all the same. */
  readonly signal: AbortSignal;
}

/** Resolves when nothing is missing: every machine, every voter with the whole log, exactly the desired replicas. */
export async function waitRestored(
  lab: Lab,
  { key, timeoutMs, signal }: Pick<ChaosOptions, "key" | "timeoutMs" | "signal">,
): Promise<void> {
  const witness = new Witness(lab, key);
  const what = `${key.namespace}/${key.name} and its cohort are whole`;
  await until(what, { timeoutMs, signal }, async () => {
    for (const { name } of lab.machines) {
      const nodes = await witness.nodesSeenBy(name);
      if (nodes === undefined) return `${name} does not answer`;
      const missing = nodes.filter((node) => node.status !== "alive" && node.status !== "left");
      if (missing.length > 0 || nodes.length < lab.machines.length)
        return `${name} does not see all machines`;
    }
    const view = await witness.deployment();
    const cohort = await witness.cohort();
    if (view === undefined || cohort === undefined) return "no steward answers";
    const other = view.replicas.find((replica) => replica.phase !== "running");
    if (other !== undefined)
      return `replica ${other.replica} is ${other.phase}${other.message === undefined ? "" : `: ${other.message}`}`;
    return witness.missing(view) ?? witness.surplus(view) ?? missingVoters(cohort, lab.machines.length);
  });
}

/** Kills once, waits until whole, gives power back, waits until all is as before. */
export async function chaosRound(lab: Lab, options: ChaosOptions): Promise<ChaosRound> {
  const { key, victim } = options;
  const witness = new Witness(lab, key);
  const view = await witness.mustSee();
  const cohort = await witness.cohort();
  const steward = cohort?.members.find((member) => member.roles.includes("steward"))?.name;
  if (cohort === undefined || steward === undefined)
    throw new LabError(`${key.name} has no steward`, { code: "unsuitable", what: "steward" });
  if (victim === "agent") {
    const holders = holdersOf(view);
    // The steward's is the worst to lose.
    return agentRound(lab, holders.includes(steward) ? steward : pick(holders, options.dice), options);
  }
  const strike = chooseStrike(lab, view, { ...options, cohort, steward });
  const isMajorityLost = !hasMajority(cohort, (name) => !strike.darkened.includes(name));
  if (strike.darkened.length === lab.machines.length)
    throw new LabError(
      `the lab has ${lab.machines.length === 1 ? "one machine" : `${lab.machines.length} machines`}: none would be left to go on`,
      { code: "unsuitable", what: victim },
      { next: "make a larger one: muster lab down, muster lab up 3" },
    );
  if (isMajorityLost && view.spec.guarantee === "exclusive")
    throw new LabError(
      `${key.name} is exclusive: without most of its voters it waits until they are back`,
      { code: "unsuitable", what: victim },
      { next: "in a lab of three or more --kill holder takes one machine only" },
    );
  const startedAt = performance.now();
  // Clearing away what a machine leaves behind takes as long as its work needs to come back elsewhere.
  let failure: unknown;
  const struck = strike.act().catch((error: unknown) => {
    failure = error;
  });
  try {
    await until(`${key.namespace}/${key.name} is whole`, options, async () => {
      if (failure !== undefined) throw failure;
      // What runs is cheap to see, and answers are only asked for when they can be yes.
      if (!strike.hasHit()) return "it has not died yet";
      if (witness.live().length < view.desired) return `${witness.live().length} of ${view.desired} run`;
      const now = await witness.deployment();
      const missing = now === undefined ? "no node answers" : witness.missing(now);
      if (missing !== undefined) return missing;
      // A steward takes a moment to notice that it has lost the majority.
      const led = await witness.cohort();
      return led !== undefined && hasMajority(led, (name) => lab.isOn(name))
        ? undefined
        : "most of its voters are without power";
    });
  } catch (error) {
    await struck;
    if (options.signal.aborted) await strike.mend();
    throw error;
  }
  const wholeAfterMs = performance.now() - startedAt;
  await struck;
  const restoringAt = performance.now();
  await strike.mend();
  await waitRestored(lab, options);
  const restoredAfterMs = performance.now() - restoringAt;
  const { recoverAfterMs } = lab;
  return {
    killed: victim,
    machine: strike.machines[0],
    machines: strike.machines,
    wholeAfterMs,
    ...(isMajorityLost && recoverAfterMs !== undefined ? { recoverAfterMs } : {}),
    restoredAfterMs,
  };
}

/** Longer than it takes to find a machine dead, and shorter than the grace that one has whose agent alone is gone. */
const agentAwayMs = 3_000;

/** Nothing is to be waited for here: the round fails when any container of the deployment has ended, or another one begun. */
async function agentRound(lab: Lab, machine: string, options: ChaosOptions): Promise<ChaosRound> {
  const witness = new Witness(lab, options.key);
  const before = witness.live();
  const killedAt = performance.now();
  await lab.killAgent(machine);
  try {
    const patience = { timeoutMs: Infinity, signal: options.signal };
    await until(`the agent of ${machine} had been away for ${agentAwayMs / 1000} s`, patience, async () =>
      performance.now() - killedAt < agentAwayMs ? "it is too early" : undefined,
    );
  } finally {
    await lab.startAgent(machine);
  }
  const backAt = performance.now();
  await waitRestored(lab, options);
  const after = witness.live();
  const changes = [
    ...without(before, after).map((one) => `replica ${one.replica} ended on ${one.machine}`),
    ...without(after, before).map((one) => `replica ${one.replica} began on ${one.machine}`),
  ];
  if (changes.length > 0)
    throw new LabError(
      `while the agent of ${machine} was away, ${changes.join(", ")}`,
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

/** A container that is started again has another name. */
function without(some: readonly LiveContainer[], others: readonly LiveContainer[]): readonly LiveContainer[] {
  const names = new Set(others.map(({ container }) => container));
  return some.filter(({ container }) => !names.has(container));
}

function holdersOf({ replicas }: DeploymentView): readonly string[] {
  return [...new Set(replicas.map((replica) => replica.nodeName))].toSorted();
}

interface Strike {
  /** Where it strikes. */
  readonly machines: readonly [string, ...string[]];
  /** Those of them that lose their power. */
  readonly darkened: readonly string[];
  readonly hasHit: () => boolean;
  /** May take longer than its effect. */
  readonly act: () => Promise<void>;
  readonly mend: () => Promise<void>;
}

function chooseStrike(
  lab: Lab,
  view: DeploymentView,
  { victim, dice, cohort, steward }: ChaosOptions & { readonly cohort: CohortView; readonly steward: string },
): Strike {
  if (victim === "replica") {
    const replica = pick(view.replicas, dice);
    const pids = new Witness(lab, view).processesOf(replica);
    const first = pids.find((pid) => innerPid(pid) === 1) ?? pids[0];
    if (first === undefined) throw new LabError("no process of it", { code: "unsuitable", what: "replica" });
    const act = async (): Promise<void> => killProcess(first);
    const hasHit = (): boolean => !isAlive(first);
    return { machines: [replica.nodeName], darkened: [], hasHit, act, mend: async () => {} };
  }
  if (victim === "majority") {
    const voters = votersOf(cohort).map(({ name }) => name);
    // Without these the others are no majority.
    return powerCut(lab, sample(voters, Math.ceil(voters.length / 2), dice));
  }
  if (victim === "all-but-one") {
    const heirs = logKeepers(cohort).filter(({ name }) => name !== steward);
    const left = heirs.length === 0 ? undefined : pick(heirs, dice).name;
    return powerCut(
      lab,
      lab.machines.map(({ name }) => name).filter((name) => name !== left),
    );
  }
  const holders = holdersOf(view);
  const others = holders.filter((name) => name !== steward);
  return powerCut(lab, [victim === "steward" ? steward : pick(others.length > 0 ? others : holders, dice)]);
}

/** All of them at once. */
function powerCut(lab: Lab, names: readonly string[]): Strike {
  const [first, ...rest] = names;
  if (first === undefined) throw new LabError("no machine to kill", { code: "unsuitable", what: "victim" });
  const each = async (act: (name: string) => Promise<void>): Promise<void> => {
    await Promise.all(names.map(act));
  };
  return {
    machines: [first, ...rest],
    darkened: names,
    hasHit: () => names.every((name) => !lab.isOn(name)),
    act: () => each((name) => lab.kill(name)),
    mend: () => each((name) => lab.start(name)),
  };
}

function sample(from: readonly string[], count: number, dice: () => number): readonly string[] {
  const left = [...from];
  const chosen: string[] = [];
  while (chosen.length < count) {
    const one = pick(left, dice);
    left.splice(left.indexOf(one), 1);
    chosen.push(one);
  }
  return chosen.toSorted();
}

function pick<T>(from: readonly T[], dice: () => number): T {
  const chosen = from[Math.floor(dice() * from.length)];
  if (chosen !== undefined) return chosen;
  throw new LabError("there is nothing of that kind to kill", { code: "unsuitable", what: "victim" });
}

type CohortMember = CohortView["members"][number];

function votersOf({ members }: CohortView): readonly CohortMember[] {
  return members.filter(({ roles }) => roles.includes("voter"));
}

/** Who has the log, with a vote or without. */
function logKeepers({ members }: CohortView): readonly CohortMember[] {
  return members.filter(({ roles }) => roles.includes("voter") || roles.includes("learner"));
}

function hasMajority(cohort: CohortView, isUp: (machine: string) => boolean): boolean {
  const voters = votersOf(cohort);
  return voters.filter(({ name }) => isUp(name)).length > voters.length / 2;
}

function missingVoters(cohort: CohortView, machines: number): string | undefined {
  const voters = votersOf(cohort);
  const keepers = logKeepers(cohort);
  // Of two machines one has the vote, and the other a copy of the log.
  if (voters.length < (machines < 3 ? 1 : 3)) return `${voters.length} voters`;
  if (keepers.length < Math.min(3, machines)) return `${keepers.length} machines have its log`;
  const behind = keepers.find(
    ({ status, match }) => status !== "alive" || (match !== undefined && match < cohort.commitIndex),
  );
  return behind === undefined
    ? undefined
    : `${behind.name}, which has its log, is ${behind.status} or behind`;
}
