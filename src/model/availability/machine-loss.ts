/** Predicts what stops if any one machine is lost, for `ps` and `plan`. Pure. */
import { isStopped } from "../deployment/replica-count.ts";
import { deploymentName, type DeploymentSpec } from "../deployment/spec.ts";
import { requiredServices } from "../deployment/start-order.ts";
import { portsOf } from "../deployment/template.ts";
import { isScheduledJob, workloadOf } from "../deployment/workload.ts";
import type { DeploymentName } from "../ids.ts";
import { ingressProgram } from "../ingress/site.ts";
import { verifiersOf } from "../ingress/verifiers.ts";
import { neighboursOf } from "./admission.ts";
import { dataRisks, ownersOf } from "./data-risks.ts";
import { editOf, failoverEdits } from "./edits.ts";
import { Failovers } from "./failover-risks.ts";
import { placementRisks } from "./placement-risks.ts";
import type { FleetFacts, MachineLoss, Risk, Subject } from "./risk.ts";

/** Returns the result for each service and scheduled job that should be running. */
export function machineLossOf(fleet: FleetFacts): readonly MachineLoss[] {
  const active = new Map(fleet.subjects.filter(isActive).map((one) => [deploymentName(one.spec), one]));
  const failovers = new Failovers(fleet);
  const own = new Map(active.values().map((one) => [one, ownRisks(one, fleet, failovers)]));
  const floatingIps = [...active.values()].filter(({ spec }) => spec.template.floatingIp !== undefined);
  return [...own].map(([subject, risks]) => {
    const { spec, view } = subject;
    const needed = new Set([subject, ...verifiersOf(spec).flatMap((name) => active.get(name) ?? [])]);
    // Iterating over a Set also visits the entries added during the loop.
    for (const one of needed)
      for (const other of dependenciesOf(one.spec).flatMap((name) => active.get(name) ?? []))
        needed.add(other);
    const ingress = hasHosts(spec) ? active.get(ingressProgram) : undefined;
    if (ingress !== undefined) needed.add(ingress);
    for (const one of floatingIps) {
      const isBound = portsOf(spec.template).some(
        ({ address }) => address === one.spec.template.floatingIp?.address,
      );
      if (isBound || (hasHosts(spec) && floatingIps.length === 1)) needed.add(one);
    }
    needed.delete(subject);
    const inherited = [...needed].flatMap((other) =>
      (own.get(other) ?? []).filter(affectsDependents).map((risk) => ({ ...risk, via: other.spec })),
    );
    const leased = [subject, ...ownersOf(subject, fleet)].filter((one) => waitsForLease(one.spec));
    const lease = leased.length > 0 && {
      waitMs: Math.max(...leased.map((one) => failovers.leaseWaitMs(one))),
      edits: failoverEdits(leased.map((one) => one.spec)),
    };
    return {
      spec,
      risks: [...risks, ...inherited],
      ...(view?.spec === spec && spec.job === undefined && view.running === 0 && { isDown: true }),
      ...(lease && { lease }),
      ...(ingress && floatingIps.length === 0 && { lacksFloatingIp: true }),
    };
  });
}

export function hasHosts({ programs }: DeploymentSpec): boolean {
  return programs?.[ingressProgram] !== undefined;
}

/** Returns the services that the spec starts after, or must run beside. */
export function dependenciesOf(spec: DeploymentSpec): readonly DeploymentName[] {
  return [...requiredServices(spec), ...neighboursOf(spec.place)];
}

/** Returns the services without which the deployment does not serve: those in `after`, and its verifiers. */
export function servicesNeededBy(spec: DeploymentSpec): readonly DeploymentName[] {
  return [...new Set([...requiredServices(spec), ...verifiersOf(spec)])];
}

function isActive({ spec, view }: Subject): boolean {
  if (isStopped(spec) || spec.holder !== undefined) return false;
  const phases = view?.replicas.map(({ phase }) => phase) ?? [];
  const hasEnded = phases.length > 0 && phases.every((phase) => phase === "completed");
  return isScheduledJob(spec) || (workloadOf(spec).kind === "service" && !hasEnded);
}

function ownRisks(subject: Subject, fleet: FleetFacts, failovers: Failovers): readonly Risk[] {
  if (fleet.nodes.length === 1)
    return [{ cause: "one-machine", nodes: fleet.nodes.map(({ name }) => name), objects: [], edits: [] }];
  const own = placementRisks(subject, fleet);
  const isPlace = ({ cause, isUncertain }: Risk): boolean =>
    cause === "place" || (cause === "device" && isUncertain !== true);
  const placement = own.some(isPlace)
    ? own
    : [...own, ...ownersOf(subject, fleet).flatMap((owner) => pinsOf(owner, fleet).filter(isPlace))];
  const isPinned = placement.some(isPlace);
  const pins = placement.filter(isPlace).flatMap(({ nodes }) => nodes);
  const failover = failovers.risksOf(subject).flatMap((risk) => {
    if (!isPinned || risk.cause === "preemption") return risk;
    // The placement risk covers the deployment's only machine, but not the loss of the others.
    const nodes = pins.length === 0 ? [] : risk.nodes.filter((node) => !pins.includes(node));
    return nodes.length === 0 ? [] : { ...risk, nodes };
  });
  const isRepeated = ({ cause, nodes }: Risk): boolean =>
    // The placement rules are then the reason for the missing copy.
    (isPinned && ["one-copy", "secondary"].includes(cause)) ||
    failover.some((other) => other.cause === cause && nodes.every((node) => other.nodes.includes(node)));
  return [...dataRisks(subject, fleet).filter((risk) => !isRepeated(risk)), ...placement, ...failover];
}

/** A holder has the constraints of all its users, so the edits belong to those users. */
function pinsOf(owner: Subject, fleet: FleetFacts): readonly Risk[] {
  return placementRisks(owner, fleet).map((risk) => {
    if (owner.spec.holder === undefined || risk.edits.length === 0) return risk;
    const users = fleet.subjects.filter(
      (one) => one.spec.place?.on !== undefined && ownersOf(one, fleet).includes(owner),
    );
    return users.length === 0 ? risk : { ...risk, edits: users.map(({ spec }) => editOf("place", spec)) };
  });
}

/** Services reach each other without published ports. */
function affectsDependents({ cause, isPartial }: Risk): boolean {
  return isPartial !== true && !["address", "direct-port", "one-machine"].includes(cause);
}

function waitsForLease({ guarantee, failover }: DeploymentSpec): boolean {
  return guarantee === "exclusive" && failover !== "fast";
}
