/**
 * Warnings about host names that would not be routed, because the fleet has no ingress, another deployment
 * owns the name, or the ingress cannot use the host's verifier.
 */
import { claimsOfSpec } from "../../../model/ingress/claims.ts";
import { blockOf, namespaceOf, settle, type Owners } from "../../../model/ingress/owners.ts";
import { ingressProgram } from "../../../model/ingress/site.ts";
import { ingressKey } from "../../../model/ingress/status.ts";
import { ignoreRefusal, ProblemError } from "../../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { OwnersStore } from "../../../client/ingress/owners-store.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import type { Note } from "../../note.ts";
import { hostMovesOf, type MoveFacts } from "../host-moves.ts";
import { servingClaims } from "../../../model/ingress/shared-sites.ts";
import { targetPortsOf } from "../../../model/watch/route.ts";
import { accessFaultOf, accessOf, verifierUseOf } from "../../../model/ingress/verifiers.ts";

export interface HostSurvey extends Pick<MoveFacts, "live" | "isOperator"> {
  readonly notesOf: (spec: DeploymentSpec) => readonly Note[];
}

const nothing: HostSurvey = { live: [], isOperator: false, notesOf: () => [] };

/**
 * Checks the host names of `specs` against the fleet. A caller without access to the namespace `muster`
 * cannot read the ingress's ownership table, and is only warned about conflicts within the namespaces of
 * `specs`.
 */
export async function surveyHosts(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  pruned: readonly DeploymentView[] = [],
): Promise<HostSurvey> {
  const first = specs.find(({ programs }) => programs?.[ingressProgram] !== undefined);
  if (first === undefined) return nothing;
  const isDeclared = specs.some((spec) => deploymentName(spec) === ingressProgram);
  if (!isDeclared && (await lacksIngress(client)))
    return {
      ...nothing,
      notesOf: (spec) => (deploymentName(spec) === deploymentName(first) ? [{ kind: "no-entrance" }] : []),
    };
  const namespaces = [...new Set(specs.map(({ namespace }) => namespace))];
  const store = new OwnersStore(client.stores, ingressKey);
  const [{ role }, views] = await Promise.all([
    client.self(),
    Promise.all(namespaces.map((namespace) => client.deployments(namespace).catch(ignoreRefusal))),
    store.read().catch(ignoreRefusal),
  ]);
  const live = views
    .flatMap((some) => some ?? [])
    .filter(isKnown)
    .filter(({ status }) => status === "active");
  const facts = { specs, live, pruned, isOperator: role === "operator" };
  const [blocked, unverified] = [blockedNotes(facts, store.owners), await verifierNotes(client, facts)];
  return { ...facts, notesOf: (spec) => [...blocked(spec), ...unverified(spec)] };
}

/** Returns a function that lists a spec's unusable verifiers. A verifier that the caller cannot read gets no note. */
async function verifierNotes(
  client: MusterClient,
  { specs, live, pruned }: MoveFacts,
): Promise<HostSurvey["notesOf"]> {
  const usesOf = (spec: DeploymentSpec) => claimsOfSpec(spec).flatMap((claim) => verifierUseOf(claim) ?? []);
  const readable = new Set(specs.map(({ namespace }) => namespace));
  const final = new Map(live.map(({ spec }) => [deploymentName(spec), spec]));
  for (const namespace of new Set(specs.flatMap(usesOf).map(({ verifier }) => namespaceOf(verifier)))) {
    const views = readable.has(namespace)
      ? undefined
      : await client.deployments(namespace).catch(ignoreRefusal);
    if (views === undefined || !views.every(isKnown)) continue;
    readable.add(namespace);
    for (const { spec, status } of views) if (status === "active") final.set(deploymentName(spec), spec);
  }
  for (const view of pruned) final.delete(deploymentName(view));
  for (const spec of specs) final.set(deploymentName(spec), spec);
  return (spec) => {
    const faults = usesOf(spec).flatMap((use) => {
      const verifier = final.get(use.verifier);
      const reach = verifier?.programs?.[ingressProgram] === undefined ? undefined : verifier;
      const port = (verifier && targetPortsOf(verifier)?.[use.port]) ?? use.port;
      return (
        (readable.has(namespaceOf(use.verifier)) && accessFaultOf(use, accessOf({ ...use, port }, reach))) ||
        []
      );
    });
    return [
      ...new Map(faults.map((fault) => [fault.message, { kind: "verifier", ...fault } as const])).values(),
    ];
  };
}

function lacksIngress(client: MusterClient): Promise<boolean> {
  return client.inspect(ingressKey).then(
    ({ status }) => status !== "active",
    (error: unknown) => {
      if (error instanceof ProblemError) return error.problem.code === "not-found";
      throw error;
    },
  );
}

/**
 * Returns a function that lists a spec's host names that another deployment will own after the apply. The
 * prediction uses the ingress controller's own algorithm. `stored` is undefined if the caller cannot read the
 * current owners.
 */
function blockedNotes(facts: MoveFacts, stored: Owners | undefined): HostSurvey["notesOf"] {
  const { specs, live, pruned } = facts;
  const namespaces = new Set(specs.map(({ namespace }) => namespace));
  const holders = [...(stored?.values() ?? [])].flatMap(({ places }) => Object.values(places));
  const unheard = new Set(holders.filter((name) => !namespaces.has(namespaceOf(name))));
  const settled = (owners: Owners, all: readonly DeploymentSpec[]): Owners =>
    settle({ stored: owners, before: owners, claims: all.flatMap(claimsOfSpec), unheard, nowMs: Date.now() });
  const before = live.map(({ spec }) => spec);
  const owners = new Map(settled(stored ?? new Map(), before));
  for (const { from, transfers } of hostMovesOf(facts))
    for (const [host, namespace] of transfers)
      if (owners.get(host)?.namespace === from.namespace) owners.set(host, { namespace, places: {} });
  const replaced = new Set([...specs, ...pruned].map(deploymentName));
  const final = [...before.filter((spec) => !replaced.has(deploymentName(spec))), ...specs];
  const after = settled(owners, final);
  const serving = [...servingClaims(after, final.flatMap(claimsOfSpec)).values()].flat();
  // Without the stored owners, it is unknown which of two existing claims came first, so neither gets a
  // warning.
  const unknownOrder = new Set(
    stored === undefined
      ? before.flatMap(claimsOfSpec).map((one) => `${one.deployment} ${one.site.host}`)
      : [],
  );
  return (spec) =>
    claimsOfSpec(spec).flatMap((claim): readonly Note[] => {
      const { site, deployment } = claim;
      const { takenBy, ...why } = blockOf(after, claim);
      if (takenBy === undefined || unknownOrder.has(`${deployment} ${site.host}`)) return [];
      if (serving.some((one) => Bun.deepEquals(one, claim))) return [];
      const place = site.kind === "tls" ? `:${site.listen}` : site.path.replace(/^\/$/, "");
      return [{ kind: "host-taken", host: site.host, name: `${site.host}${place}`, takenBy, ...why }];
    });
}
