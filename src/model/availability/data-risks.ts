/** The risks that come from a deployment's volumes and from its voters. */
import { isStopped } from "../deployment/replica-count.ts";
import { dataVolumesOf, keepsData } from "../deployment/template.ts";
import { isUp } from "../fleet/member.ts";
import { activeCopies, availableCopies, isActiveSlot } from "../problems/copies-diagnosis.ts";
import { isEverywhere } from "../scheduling/constraints.ts";
import { csiVolumesOf } from "../storage/csi.ts";
import { storageBytesDefault, type CopiesView } from "../storage/replication.ts";
import { copiesEdits } from "./edits.ts";
import { candidatesOf, distinct, machinesForQuorum, runningOn } from "./machines.ts";
import type { FleetFacts, Risk, Subject } from "./risk.ts";
import { deploymentsOf, keptVolumesOf, storedSharedVolumesOf } from "../storage/volumes.ts";
import { hasMovableWriters, singlyWrittenOf } from "../storage/single-writer.ts";
import { sharesBinds, tyingBindsOf, tyingImagePathsOf } from "../storage/replica-data.ts";

export function dataRisks(subject: Subject, fleet: FleetFacts): readonly Risk[] {
  const owners = ownersOf(subject, fleet);
  return [
    ...plainVolumeRisks(subject, fleet),
    ...otherDataRisks(subject),
    ...singleWriterRisks(subject),
    ...[subject, ...owners].flatMap((one) => [
      ...copiesRisks(one, subject, fleet),
      ...quorumRisks(one, fleet),
    ]),
    ...apartRisks(owners),
    ...fencingRisks(subject, fleet),
  ];
}

/** Returns the deployments whose replicated volumes the subject mounts. */
export function ownersOf({ spec }: Subject, { subjects }: FleetFacts): readonly Subject[] {
  const borrowed = keptVolumesOf(spec).filter(({ stores }) => !stores);
  const owners = borrowed.flatMap((use) =>
    deploymentsOf({ ...use, namespace: spec.namespace }, subjects, { role: "stores", storage: "replicated" }),
  );
  return [...new Set(owners)];
}

function plainVolumeRisks(subject: Subject, fleet: FleetFacts): readonly Risk[] {
  const { spec } = subject;
  const isShared = storedSharedVolumesOf(spec).length > 0;
  if (spec.template.copies !== undefined || !keepsData(spec.template)) return [];
  if (isEverywhere(spec.place) && !isShared) return [];
  const users = linkedBySharedVolumes(subject, fleet);
  const specs = users.map((one) => one.spec);
  const nodes = distinct(users.flatMap(dataNodesOf));
  const isPartial = !isShared && spec.replicas > 1 && nodes.length !== 1;
  const objects = distinct(specs.flatMap(({ template }) => dataVolumesOf(template)));
  return [
    { cause: "plain-volume", nodes, objects, ...(isPartial && { isPartial }), ...copiesEdits(specs, fleet) },
  ];
}

function otherDataRisks(subject: Subject): readonly Risk[] {
  const { spec, view } = subject;
  const nodes = distinct(dataNodesOf(subject));
  const isPartial = spec.replicas > 1 && (nodes.length === 0 ? !sharesBinds(spec) : nodes.length > 1);
  const common = { nodes, edits: [], ...(isPartial && { isPartial }) };
  const risks: readonly Risk[] = [
    { ...common, cause: "host-data", objects: distinct(tyingBindsOf(spec).map(({ source }) => source)) },
    { ...common, cause: "image-data", objects: tyingImagePathsOf({ spec, unnamedData: view?.unnamedData }) },
  ];
  return risks.filter(({ objects }) => objects.length > 0);
}

function singleWriterRisks(subject: Subject): readonly Risk[] {
  const { spec, view } = subject;
  if (!hasMovableWriters({ spec, unnamedData: view?.unnamedData })) return [];
  const nodes = runningOn(subject);
  const isPartial = spec.replicas > 1 && nodes.length !== 1;
  return [
    {
      cause: "single-writer",
      nodes,
      objects: singlyWrittenOf(spec),
      edits: [],
      ...(isPartial && { isPartial }),
    },
  ];
}

function dataNodesOf({ view }: Subject): readonly string[] {
  if (view === undefined || isStopped(view.spec)) return [];
  const used = (view.homes ?? []).filter(
    ({ replica }) => view.job !== undefined || isActiveSlot(view, replica),
  );
  return used.map(({ nodeName }) => nodeName);
}

function linkedBySharedVolumes(first: Subject, { subjects }: FleetFacts): readonly Subject[] {
  const linked = new Set([first]);
  const volumes = new Set(storedSharedVolumesOf(first.spec));
  const { namespace } = first.spec;
  // Iterating over a Set also visits the entries added during the loop.
  for (const volume of volumes)
    for (const other of deploymentsOf({ namespace, volume }, subjects, { storage: "plain" })) {
      linked.add(other);
      for (const one of storedSharedVolumesOf(other.spec)) volumes.add(one);
    }
  return [...linked].filter(({ spec }) => spec.holder === undefined && spec.template.oneOff === undefined);
}

function slotsOf({ view }: Subject): readonly CopiesView[] {
  return view === undefined ? [] : activeCopies(view);
}

/** `user` is the owner itself, or one of its guests. */
function copiesRisks(owner: Subject, user: Subject, fleet: FleetFacts): readonly Risk[] {
  const { spec, view } = owner;
  if (spec.template.copies === undefined) return [];
  const common = { objects: dataVolumesOf(spec.template), edits: [] };
  const slots = slotsOf(owner);
  if (slots.length === 0) {
    const { storageBytes = storageBytesDefault } = spec;
    const candidates = candidatesOf(spec, fleet);
    const fitting = candidates.filter(({ free }) => (free.diskBytes ?? Infinity) >= storageBytes);
    // A single candidate is reported as a placement risk.
    const lacksSpace = candidates.length > 1 && fitting.length < 2;
    return lacksSpace
      ? [{ ...common, cause: "one-copy", nodes: fitting.map(({ name }) => name), needs: "machines" }]
      : [];
  }
  return slots.flatMap((slot): readonly Risk[] => {
    const partial = spec.replicas > 1 && owner === user && { isPartial: true as const };
    const available = availableCopies(slot);
    if (available.length < 2) {
      const last = available.length > 0 ? available : slot.copies.filter(({ state }) => state === "current");
      const nodes = last.map(({ nodeName }) => nodeName);
      return [
        { ...common, ...partial, cause: "one-copy", nodes, ...(slot.lacksNode && { needs: "machines" }) },
      ];
    }
    const nodes = available.flatMap(({ isPrimary, nodeName }) => (isPrimary ? nodeName : []));
    const secondary = fleet.nodes.find(({ id }) =>
      available.some((one) => one.node === id && !one.isPrimary),
    );
    if (secondary === undefined) return [];
    // With a spare voter, the leader lists the primary only if the secondary has refused or failed. The leader
    // still tries the secondary in a failover.
    const hasRefused = view?.tolerates !== 0 && slot.stopsWithout.length > 0;
    return hasRefused
      ? [{ ...partial, cause: "secondary", nodes, objects: [secondary.name], edits: [], isUncertain: true }]
      : [];
  });
}

/** Other deployments recover from the loss of their quorum by themselves. */
function quorumRisks({ spec, view }: Subject, { nodes }: FleetFacts): readonly Risk[] {
  if (spec.guarantee !== "exclusive") return [];
  const live = nodes.filter(isUp);
  if (view === undefined ? live.length >= machinesForQuorum : view.tolerates !== 0) return [];
  return [
    {
      cause: "quorum",
      nodes: distinct(live.filter(({ id }) => view?.voters?.includes(id) === true).map(({ name }) => name)),
      objects: distinct(nodes.filter((node) => !isUp(node)).map(({ name }) => name)),
      edits: [],
      ...(nodes.length < machinesForQuorum && { needs: "machines" }),
    },
  ];
}

/** A guest needs all its volumes on one machine, also after a failover. */
function apartRisks(owners: readonly Subject[]): readonly Risk[] {
  if (owners.length < 2) return [];
  const pairs = owners
    .flatMap(slotsOf)
    .map(availableCopies)
    .filter(({ length }) => length > 1);
  if (distinct(pairs.flat().map(({ node }) => node)).length <= 2) return [];
  const nodes = distinct(pairs.flat().flatMap(({ isPrimary, nodeName }) => (isPrimary ? nodeName : [])));
  const objects = owners.flatMap(({ spec }) => dataVolumesOf(spec.template));
  return [{ cause: "volumes-apart", nodes, objects, edits: [] }];
}

function fencingRisks(subject: Subject, { subjects }: FleetFacts): readonly Risk[] {
  const fences = (driver: string): boolean =>
    subjects.some(({ spec }) => spec.template.csi?.name === driver && spec.template.csi.fences === true);
  const objects = csiVolumesOf(subject.spec.template).flatMap(({ csi }) =>
    csi.access === "many" || fences(csi.driver) ? [] : csi.driver,
  );
  return objects.length === 0
    ? []
    : [{ cause: "no-fencing", nodes: runningOn(subject), objects, edits: [], isUncertain: true }];
}
