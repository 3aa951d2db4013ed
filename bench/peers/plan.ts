/** The subjects and scenarios of the comparison, and the order of their measurements. */
export const subjects = [
  "muster",
  "swarm",
  "swarm-tuned",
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

function rounds(count: number, subject: Subject, ...names: Scenario[]): Round[] {
  return Array.from({ length: count }, () => ({ subject, scenarios: names, overlaps: false }));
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
      ...rounds(1, subject, "busy-failover"),
    ]),
  ],
  Muster: [
    ...rounds(1, "muster", "idle", "start", "busy", "busy-failover"),
    ...(["follower", "leader", "majority"] as const).flatMap((scenario) => rounds(3, "muster", scenario)),
  ],
};

/** Returns the phases by name, reduced to the chosen subjects and scenarios. */
export function plan(chosenSubjects: readonly Subject[], chosen: readonly Scenario[]): [string, Round[]][] {
  return Object.entries(phases).flatMap(([name, all]): [string, Round[]][] => {
    const kept = all
      .map((round) => ({ ...round, scenarios: round.scenarios.filter((one) => chosen.includes(one)) }))
      .filter((round) => chosenSubjects.includes(round.subject) && round.scenarios.length > 0);
    return kept.length === 0 ? [] : [[name, kept]];
  });
}
