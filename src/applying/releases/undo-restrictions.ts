/** Keeps the current restrictions of hosts in an undo. */
import type { MusterClient } from "../../client/muster-client.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { formerHostsOf, withRestrictionsOf } from "../../model/ingress/restrictions.ts";
import { ingressProgram } from "../../model/ingress/site.ts";
import { verifiersOf } from "../../model/ingress/verifiers.ts";
import type { ChangedObject } from "./stored.ts";
import { decideDeployment, type Decision } from "./undo-steps.ts";
import { specsAfter, type Decided } from "./undo-volumes.ts";

export function keepingRestrictions(namespace: string, all: readonly Decided[]): readonly Decided[] {
  const views = all.flatMap(({ view }) => view ?? []);
  const current = views.map(({ spec }) => spec);
  const restored = all.flatMap((one) => specsAfter(namespace, one));
  const guard = (spec: DeploymentSpec) => withRestrictionsOf(spec, formerHostsOf(spec, current, restored));
  const verifiers = restored.flatMap((spec) => (guard(spec) === spec ? [] : verifiersOf(guard(spec))));
  return all.map((one) => {
    const [spec] = specsAfter(namespace, one);
    const isVerifier = spec !== undefined && verifiers.includes(deploymentName(spec));
    if (isVerifier && one.decision.isStop === true)
      return { ...one, decision: { kept: "is new but keeps running, because it is a host's verifier" } };
    const needsRoute = isVerifier && spec.programs?.[ingressProgram] === undefined;
    const programs = needsRoute ? { ...spec.programs, [ingressProgram]: [] } : spec && guard(spec).programs;
    const allow = (isVerifier ? one.view?.spec.allow : undefined) ?? spec?.allow;
    const needsAllow = !Bun.deepEquals(allow, spec?.allow);
    if ((programs === spec?.programs && !needsAllow) || one.before === undefined) return one;
    const before = { ...one.before, settings: { ...one.before.settings, programs, allow } };
    const { kept = [], ...decision } = decideDeployment({ ...one, before }, one.view, views);
    const reason =
      needsRoute || needsAllow ? "stays a host's verifier" : "keeps the current restrictions of its hosts";
    return { ...one, before, decision: { ...decision, kept: [kept, reason].flat().join(" and ") } };
  });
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
