/** Plans the restores of `muster volume clone --all`, and checks their targets. No I/O. */
import { conditionOf } from "../../../addons/backup/namespace-state.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { NodeId } from "../../../model/ids.ts";
import { isHolder } from "../../../model/storage/held-volumes.ts";
import { usesCopies } from "../../../model/storage/replication.ts";
import { formatData, type DataRef } from "../../../model/storage/snapshot.ts";
import { replicaOf } from "../../../model/storage/volume-users.ts";
import {
  deploymentsOf,
  isSharedVolume,
  keptVolumesOf,
  ownVolumesOf,
} from "../../../model/storage/volumes.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { Namespace, Source } from "./sources.ts";

/** The restore of a source into its target, as part of a clone. */
export interface Step {
  readonly source: Source;
  readonly into: DataRef;
  readonly volumes: readonly string[];
  readonly isDeclared: boolean;
  readonly hasData: boolean;
}

export interface Steps {
  /** The steps with existing data come first, because they decide the node of the others. */
  readonly steps: readonly Step[];
  readonly notes: readonly string[];
}

/** Throws if a target cannot get data, even with `--replace`. */
export function planSteps(sources: readonly Source[], target: Namespace): Steps {
  const steps = new Map<string, Step>();
  const notes: string[] = [];
  for (const source of sources)
    for (const volume of source.volumes) {
      const into = destinationOf(source, volume, target);
      if (into === undefined) {
        notes.push(
          `not cloned: the volume ${volume} of ${formatData(source.of)}, which ${target.name} does not declare`,
        );
        continue;
      }
      const step = steps.get(formatData(into)) ?? { source, into, volumes: [], ...stateOf(into, target) };
      // Two sources may have the same shared volume.
      if (step.source === source)
        steps.set(formatData(into), { ...step, volumes: [...step.volumes, volume] });
      else if (into.name !== undefined)
        throw new CommandFailure({
          code: "conflict",
          message: `${formatData(into)} would get volumes of both ${formatData(step.source.of)} and ${formatData(source.of)}; nothing was changed`,
          next: "clone them one at a time, with muster volume snapshot and muster volume clone",
        });
    }
  return { steps: [...steps.values()].toSorted((a, b) => Number(b.hasData) - Number(a.hasData)), notes };
}

/** Follows the target's specs, in which a volume may be shared or replicated unlike in the source. */
function destinationOf({ of, shared }: Source, volume: string, target: Namespace): DataRef | undefined {
  const { name: namespace, views } = target;
  const { replica = 0 } = of;
  const stores = ({ spec }: DeploymentView): boolean =>
    keptVolumesOf(spec).some((use) => use.volume === volume && use.stores);
  const namesake = views.find(({ name }) => name === of.name);
  if (namesake !== undefined && stores(namesake)) {
    const into = { namespace, name: namesake.name, replica };
    return conditionOf(target, into) === "undeclared" ? undefined : into;
  }
  const users = deploymentsOf({ namespace, volume }, views);
  if (!shared.includes(volume) && !users.some((user) => user === namesake))
    return namesake === undefined ? { ...of, namespace } : undefined;
  if (replica > 0 && !shared.includes(volume)) return undefined;
  const [owner, another] =
    users.length > 0
      ? users.filter((user) => usesCopies(user) && !isHolder(user) && stores(user))
      : views.filter(({ spec }) => ownVolumesOf(spec).some((use) => use.volume === volume));
  return owner === undefined || another !== undefined
    ? { namespace, volume }
    : { namespace, name: owner.name, replica: 0 };
}

function stateOf(into: DataRef, target: Namespace): Pick<Step, "isDeclared" | "hasData"> {
  const { name, volume, replica = 0 } = into;
  const condition = conditionOf(target, into);
  if (condition === "lost")
    throw new CommandFailure({
      code: "conflict",
      message: `the present data of ${formatData(into)} is not available; nothing was changed`,
      next: `muster ps -n ${target.name} shows the cause; muster volume forget abandons the data of a lost machine`,
    });
  const rows = target.rows.filter((row) =>
    name === undefined
      ? row.volume === volume && isSharedVolume(row)
      : row.name === name && (row.copy?.replica ?? replicaOf(row.volume) ?? replica) === replica,
  );
  const isDeclared = condition !== "undeclared";
  if (!isDeclared && rows.some(({ copy }) => copy !== undefined))
    throw new CommandFailure({
      code: "conflict",
      message: `${formatData(into)} is not declared, but has replicated volumes; nothing was changed`,
      next: `apply its manifest first, or remove the old data with muster delete --all --volumes -n ${target.name}`,
    });
  return { isDeclared, hasData: condition === "present" || rows.length > 0 };
}

/** A replica restarts after each restore, and a database must not start on new files with an old log. */
export function refuseSplitUsers(steps: readonly Step[], { name, views }: Namespace): void {
  const split = views.find((view) => {
    const own = steps.filter(
      ({ into }) =>
        (into.replica ?? 0) === 0 && deploymentsOf(into, views, { role: "mounts" }).includes(view),
    );
    return view.desired > 0 && own.length > 1;
  });
  if (split !== undefined)
    throw new CommandFailure({
      code: "conflict",
      message: `${name}/${split.name} would run while only some of its volumes are replaced; nothing was changed`,
      next: `run muster stop --all --wait -n ${name} first, and muster apply afterwards`,
    });
}

export interface Placed {
  readonly step: Step;
  readonly node: NodeId;
}

/** Returns the node that an undeclared target needs, if any. The agent places a declared one. */
export function nodeFor(
  { source, into, isDeclared, hasData }: Step,
  { steps, placed }: { readonly steps: readonly Step[]; readonly placed: readonly Placed[] },
  candidates: readonly NodeId[],
): NodeId | undefined {
  if (isDeclared || hasData) return undefined;
  // Without `perReplica`, all replicas on a node would use one directory.
  const isApart = into.name !== undefined && source.perReplica.length === 0;
  const taken = placed.flatMap(({ step, node }) => (isApart && step.into.name === into.name ? node : []));
  if (taken.length > 0) {
    const free = candidates.find((node) => !taken.includes(node));
    if (free !== undefined) return free;
    throw new CommandFailure({
      code: "unplaceable",
      message: `each replica of ${into.namespace}/${into.name} needs its own machine for its volumes, and none is left`,
      next: "apply its manifest first",
    });
  }
  // Iterating over a Set also visits the entries added during the loop.
  const ties = new Set(source.ties);
  for (const tie of ties)
    for (const other of steps)
      if (other.source.ties.includes(tie)) for (const one of other.source.ties) ties.add(one);
  return placed.find(({ step }) => step.source.ties.some((tie) => ties.has(tie)))?.node;
}
