/** The subjects and scenarios of the comparison, and the order of their measurements. */
export const subjects = [
  "muster",
  "muster-baseline",
  "muster-busybox",
  "docker",
  "swarm",
  "swarm-tuned",
  "swarm-tuned-prepulled",
  "nomad",
  "nomad-tuned",
  "kubernetes",
  "kubernetes-tuned",
] as const;
export const scenarios = [
  "idle",
  "start",
  "follower",
  "leader",
  "majority",
  "busy",
  "busy-failover",
  "pull",
  "image-failover",
] as const;
export type Subject = (typeof subjects)[number];
export type Scenario = (typeof scenarios)[number];

/** Scenarios that share one new cluster. Only the last may cut a machine's power. */
export interface Round {
  readonly subject: Subject;
  readonly scenarios: readonly Scenario[];
  /** Whether the next round begins right after this round's power cut. */
  readonly overlaps: boolean;
}

function round(subject: Subject, ...names: Scenario[]): Round {
  return { subject, scenarios: names, overlaps: false };
}

/** Repeats the rounds in turn, so that a change in the computer's speed affects all their subjects. */
function alternating(count: number, ...turn: Round[]): Round[] {
  return Array.from({ length: count }, () => turn).flat();
}

function rounds(count: number, subject: Subject, ...names: Scenario[]): Round[] {
  return alternating(count, round(subject, ...names));
}

function overlapping(subject: Subject, scenario: Scenario): Round {
  return { subject, scenarios: [scenario], overlaps: true };
}

const phases: Readonly<Record<string, readonly Round[]>> = {
  "long timers": [
    overlapping("kubernetes", "leader"),
    overlapping("kubernetes", "follower"),
    overlapping("nomad", "leader"),
    // With default timers, even an ordinary failover could outlast the wait for a recovery.
    overlapping("kubernetes-tuned", "majority"),
    overlapping("nomad-tuned", "majority"),
    overlapping("swarm-tuned", "majority"),
    ...rounds(1, "swarm", "leader"),
    ...rounds(3, "nomad", "follower"),
    ...rounds(3, "swarm", "follower"),
  ],
  "other orchestrators": [
    ...rounds(1, "swarm", "idle", "start", "busy", "busy-failover"),
    ...rounds(1, "nomad", "idle", "start", "busy", "busy-failover"),
    ...rounds(1, "kubernetes", "idle", "start", "busy"),
    ...(["swarm-tuned", "nomad-tuned", "kubernetes-tuned"] as const).flatMap((subject) => [
      ...rounds(3, subject, "follower"),
      ...rounds(1, subject, "leader"),
      ...rounds(3, subject, "busy-failover"),
    ]),
    ...(["swarm-tuned", "swarm-tuned-prepulled", "kubernetes-tuned"] as const).flatMap((subject) =>
      rounds(1, subject, "image-failover"),
    ),
  ],
  Muster: [
    ...rounds(1, "muster", "idle", "start", "busy", "busy-failover"),
    ...rounds(1, "muster-baseline", "idle", "start", "busy", "busy-failover"),
    ...alternating(2, round("muster", "busy-failover"), round("muster-baseline", "busy-failover")),
    ...alternating(
      3,
      round("docker", "pull"),
      round("muster", "pull", "image-failover"),
      round("muster-busybox", "image-failover"),
    ),
    ...(["follower", "leader", "majority"] as const).flatMap((scenario) => rounds(3, "muster", scenario)),
  ],
};

export interface PlanLimits {
  /** The maximum number of rounds for one subject and scenario. */
  readonly roundsMax?: number;
  /** Measurements to leave out, each as `SUBJECT:SCENARIO`. */
  readonly skipped?: readonly string[];
}

/** Returns the phases by name, reduced to the chosen subjects and scenarios. */
export function plan(
  chosenSubjects: readonly Subject[],
  chosen: readonly Scenario[],
  { roundsMax = Infinity, skipped = [] }: PlanLimits = {},
): [string, Round[]][] {
  const counts = new Map<string, number>();
  const keeps = (subject: Subject, scenario: Scenario): boolean => {
    const pair = `${subject}:${scenario}`;
    const count = (counts.get(pair) ?? 0) + 1;
    counts.set(pair, count);
    return chosen.includes(scenario) && !skipped.includes(pair) && count <= roundsMax;
  };
  return Object.entries(phases).flatMap(([name, all]): [string, Round[]][] => {
    const kept = all
      .map((one) => ({ ...one, scenarios: one.scenarios.filter((scenario) => keeps(one.subject, scenario)) }))
      .filter((one) => chosenSubjects.includes(one.subject) && one.scenarios.length > 0);
    return kept.length === 0 ? [] : [[name, kept]];
  });
}
