/** Keeps the current restrictions of hosts in an undo. */
import type { MusterClient } from "../../client/muster-client.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { formerHostsOf, withRestrictionsOf } from "../../model/ingress/restrictions.ts";
import { verifiersOf } from "../../model/ingress/verifiers.ts";
import type { ChangedObject } from "./stored.ts";
import { decideDeployment, restoredSpec, type Decision } from "./undo-steps.ts";
import { recreatedSpec, type Decided } from "./undo-volumes.ts";

export function keepingRestrictions(namespace: string, all: readonly Decided[]): readonly Decided[] {
  const specOf = (one: Decided) =>
    one.view === undefined ? recreatedSpec(namespace, one) : restoredSpec(one.view.spec, one.decision);
  const views = all.flatMap(({ view }) => view ?? []);
  const [current, restored] = [views.map(({ spec }) => spec), all.flatMap((one) => specOf(one) ?? [])];
  const verifiers = new Set<string>();
  const decided = all.map((one) => {
    const spec = specOf(one);
    const guarded = spec && withRestrictionsOf(spec, formerHostsOf(spec, current, restored));
    if (guarded === undefined || guarded === spec || one.before === undefined) return one;
    for (const name of verifiersOf(guarded)) verifiers.add(name);
    const before = { ...one.before, settings: { ...one.before.settings, programs: guarded.programs } };
    const decision = decideDeployment({ ...one, before }, one.view, views);
    const kept = [decision.kept ?? [], "keeps the current restrictions of its hosts"].flat().join(" and ");
    return { ...one, before, decision: { ...decision, kept } };
  });
  return decided.map((one) =>
    one.decision.isStop === true && verifiers.has(deploymentName({ namespace, name: one.name }))
      ? { ...one, decision: { kept: "is new but keeps running, because it is a host's verifier" } }
      : one,
  );
}

/** Keeps each Kubernetes object whose undo would open a host in the next translation. */
export async function keepingRestrictingObjects<One extends ChangedObject & { readonly decision: Decision }>(
  client: MusterClient,
  namespace: string,
  all: readonly One[],
): Promise<readonly One[]> {
  const steps = all.filter(({ decision }) => decision.text !== undefined);
  if (steps.length === 0) return all;
  const { openingObjects } = await import("../kubernetes/restored-objects.ts");
  const opening = await openingObjects(client, namespace, steps);
  const kept = "stays as it is, because a host would lose a restriction";
  return all.map((one) => (opening.includes(one) ? { ...one, decision: { kept } } : one));
}
