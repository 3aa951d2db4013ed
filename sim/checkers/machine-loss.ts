/** Compares the predictions of `ps` and `plan` with what runs after a power loss (invariant L1 in `sim/README.md`). */
import * as v from "valibot";
import type { SimulatedNode, World } from "../world/world.ts";

const flag = v.optional(v.boolean(), false);
const riskSchema = v.object({
  cause: v.string(),
  nodes: v.array(v.string()),
  via: v.optional(v.string()),
  isPartial: flag,
  isUncertain: flag,
});
const rowsSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.array(
    v.object({
      namespace: v.string(),
      name: v.string(),
      machineLoss: v.optional(v.object({ risks: v.array(riskSchema) })),
    }),
  ),
);

type Risk = v.InferOutput<typeof riskSchema>;
/** The risks by `namespace/name`. */
export type Predictions = ReadonlyMap<string, readonly Risk[]>;
type Verdict = "runs" | "may stop" | "stops";

/**
 * Parses the output of `ps --json` or `plan --json`. The loss of a `runs=` dependency stops no container, but leaves a
 * replica without a place, so its risks count as uncertain.
 */
export function predictionsIn(json: string): Predictions {
  return new Map(
    v.parse(rowsSchema, json).flatMap(({ namespace, name, machineLoss }) => {
      const risks = machineLoss?.risks.map((risk) =>
        risk.via === undefined ? risk : { ...risk, isUncertain: true },
      );
      return risks === undefined ? [] : [[`${namespace}/${name}`, risks] as const];
    }),
  );
}

function verdictOf(risks: readonly Risk[], lost: Pick<SimulatedNode, "name">): Verdict {
  const relevant = risks.filter(({ nodes }) => nodes.length === 0 || nodes.includes(lost.name));
  if (relevant.length === 0) return "runs";
  const isCertain = ({ nodes, isUncertain, isPartial }: Risk): boolean =>
    nodes.length > 0 && !isUncertain && !isPartial;
  return relevant.some(isCertain) ? "stops" : "may stop";
}

/** Lets a little over a minute pass. Returns the services that run at its end, and the jobs that ran in it. */
export async function workingDeployments(world: World): Promise<ReadonlySet<string>> {
  const running = (): readonly string[] => world.running().map(({ deployment }) => deployment);
  const jobs = new Set<string>();
  for (let second = 0; second < 62; second++) {
    await world.run(1_000);
    for (const name of running()) if (name.includes("/job")) jobs.add(name);
  }
  return jobs.union(new Set(running()));
}

/** Describes each prediction that the outcome contradicts. */
export function wrongPredictions(
  predictions: Predictions,
  lost: Pick<SimulatedNode, "name">,
  running: ReadonlySet<string>,
): readonly string[] {
  return [...predictions].flatMap(([name, risks]) => {
    const [verdict, outcome] = [verdictOf(risks, lost), running.has(name) ? "runs" : "stops"];
    return verdict === "may stop" || verdict === outcome
      ? []
      : `L1: without ${lost.name}, ${name} ${outcome}, but the prediction was "${verdict}": ${JSON.stringify(risks)}`;
  });
}
