/**
 * Finds what an argument of `muster volume rm` names. Scripts rely on the command being local and on the first
 * meaning of a name, so any other match needs `--node` or a person's confirmation.
 */
import type { VolumeKey } from "../../../api/volumes.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { joined } from "../../../format/counting.ts";
import { volumePrefix } from "../../../format/volume-names.ts";
import { volumeNameOf } from "../../../manifest/compose/volumes/mount-lists.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { nodesNamed } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import { commandName, commandOf } from "../../../model/problems/advice-text.ts";
import { ignoreRefusal, ProblemError } from "../../../model/problems/problem.ts";
import { volumeOfHolderName } from "../../../model/storage/guest-volume.ts";
import { declaredVolumeProblem, replicaOf } from "../../../model/storage/volume-users.ts";
import { isSharedVolume, standsFor } from "../../../model/storage/volumes.ts";
import type { VolumesView, VolumeView } from "../../../model/views.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { deploymentTarget } from "../../terminal/target.ts";
import { meaningsOf } from "../data-name.ts";
import {
  declaredIn,
  findHolder,
  findNamed,
  formatNamed,
  holderKey,
  isPartOf,
  refuseOtherKinds,
  resolveName,
  type NamedData,
} from "../volume-target.ts";

export interface Machine {
  readonly id: NodeId;
  readonly name: string;
}

export interface RemovalTarget {
  readonly key: VolumeKey;
  /** One name, several names with commas, or `NAME@DRIVER`. */
  readonly volume: string;
  /** Set for a shared replicated volume that is removed from all nodes: the nodes that list a copy. */
  readonly everywhere?: readonly string[];
  /** Defaults to the node that serves the request. */
  readonly node?: Machine;
  /** The identities of the data that the user is shown, separated by commas. The node removes no other data. */
  readonly identity?: string;
  /** The user must confirm this target, and `--yes` is not enough. */
  readonly isInferred?: true;
}

export interface RemovalOptions {
  readonly old?: true;
  readonly copy?: true;
  readonly node?: string;
  /** The command can ask a person. */
  readonly mayAsk: boolean;
}

export type Named = VolumeKey & { readonly volume: string };
type Row = Named &
  Pick<VolumeView, "identity"> & {
    readonly node: Machine;
    readonly replica: number | undefined;
    readonly isCopy: boolean;
  };

export function formatVolumeName(named: Named): string {
  return [named.namespace, isSharedVolume(named) ? [] : (named.name ?? []), named.volume].flat().join("/");
}

export function overlaps(a: Named, b: Named): boolean {
  const volumes = b.volume.split(",");
  return (
    a.namespace === b.namespace &&
    a.name === b.name &&
    a.volume.split(",").some((one) => volumes.includes(one))
  );
}

/** Parses the first meaning: `[NAMESPACE/]DEPLOYMENT/VOLUME`, `VOLUME` or `[NAMESPACE/]volume:VOLUME`. */
function parseTarget(text: string, namespace: string): RemovalTarget {
  const at = text.lastIndexOf("/");
  if (text.startsWith(volumePrefix, at + 1)) {
    const holder = deploymentTarget(text, namespace);
    return { key: { namespace: holder.namespace }, volume: volumeOfHolderName(holder.name) ?? "" };
  }
  if (at === -1 && text !== "")
    return { key: { namespace }, volume: /^[a-z0-9][\w.-]*$/i.test(text) ? volumeNameOf(text) : text };
  if (at < 1 || at === text.length - 1)
    throw usageFailure(
      `${JSON.stringify(text)} is not a valid volume name`,
      "use DEPLOYMENT/VOLUME, or VOLUME for a shared volume",
    );
  return { key: deploymentTarget(text.slice(0, at), namespace), volume: text.slice(at + 1) };
}

/** Returns the targets of one argument. Rejects with the exact commands if the user must choose. */
export async function removalTargets(
  client: MusterClient,
  text: string,
  namespace: string,
  options: RemovalOptions,
): Promise<readonly RemovalTarget[]> {
  const first = parseTarget(text, namespace);
  if (first.volume.includes("@")) return [first];
  const [self, all] = await Promise.all([client.status(), client.allVolumes({}).catch(ignoreRefusal)]);
  const here = options.node === undefined ? self : machineOf(all, options.node);
  const rows = rowsOf(all, options);
  const pinned = (targets: readonly RemovalTarget[]): readonly RemovalTarget[] =>
    targets.map((one) => {
      const { node, ...target } = one;
      const identities =
        node === undefined ? [] : rowsFor(one, rows).flatMap(({ identity }) => identity ?? []);
      // With --node, the requests of one command may reach different agents.
      const isLocal = node?.id === self.id && options.node === undefined;
      return { ...(isLocal ? target : one), ...(identities.length > 0 && { identity: identities.join() }) };
    });
  const isHere = ({ node }: RemovalTarget): boolean => node?.id === here.id;
  const exact = located(first, rows, options);
  if (exact.some(isHere)) return pinned(exact.filter(isHere));
  if (all?.nodes.some(({ node }) => node === here.id) !== true) return [unlisted(first, options)];
  const replicated = await withAllCopies(client, first, all, options);
  if (replicated !== undefined) return [replicated];
  const named = exact.length > 0 ? undefined : await otherMeaning(client, text, namespace);
  const found = named === undefined ? exact : await targetsOf(client, named, all, options);
  if (found.length === 0) {
    if (named !== undefined && options.old === undefined) refuseUnlisted(named, all);
    if (options.node === undefined) return [unlisted(first, options)];
  }
  const chosen = options.node === undefined ? found : found.filter(isHere);
  const count = chosen.flatMap((one) => rowsFor(one, rows)).length;
  if (options.node !== undefined && count === 1 && named?.isRenamed !== true) return pinned(chosen);
  if (!options.mayAsk || !areTogether(chosen)) throw notRemoved(text, here, found, options);
  await refuseDeclared(client, chosen, rows, options);
  return pinned(chosen).map((one) => ({ ...one, isInferred: true }));
}

/** Volumes of one name on several nodes are different data, or copies of which one may be the last. */
function areTogether(targets: readonly RemovalTarget[]): boolean {
  return new Set(targets.map(({ node }) => node?.id)).size === 1;
}

/** Returns the request for a volume that no listing shows. The node decides, and gives the error. */
function unlisted(target: RemovalTarget, options: RemovalOptions): RemovalTarget {
  const [form] = formsOf(target, options);
  if (form !== undefined) return form;
  throw usageFailure("--copy requires a shared replicated volume", "omit --copy, or name only the volume");
}

function notRemoved(
  text: string,
  here: Machine,
  found: readonly RemovalTarget[],
  options: RemovalOptions,
): CommandFailure {
  const places = found.map(
    (one) => `${formatVolumeName(namedOf(one))}${one.node ? ` on ${one.node.name}` : ""}`,
  );
  return new CommandFailure(
    found.length === 0
      ? {
          code: "not-found",
          message: `${here.name} has no ${options.old ? "old copy of" : "volume"} ${text}`,
          next: "muster volume ls lists the volumes of all nodes",
        }
      : {
          code: "not-found",
          message: `${text} was not removed: it means ${joined(places)}, and the command needs ${areTogether(found) && found[0]?.node === undefined ? "its exact name" : "the exact name and --node"}`,
          next: `run ${found.map((one) => commandFor(one, options)).join(areTogether(found) ? " && " : ", or ")}`,
        },
  );
}

function commandFor({ key, volume, node }: RemovalTarget, { old, copy }: Partial<RemovalOptions>): string {
  const name = isSharedVolume({ ...key, volume }) ? `${volumePrefix}${volume}` : `${key.name}/${volume}`;
  const flags = [old && "--old", copy && "--copy", node && `--node ${node.name}`].flatMap((one) => one ?? []);
  return [commandName("remove-data"), `${key.namespace}/${name}`, ...flags].join(" ");
}

function namedOf({ key, volume }: RemovalTarget): Named {
  return { ...key, volume };
}

function machineOf(all: VolumesView | undefined, wanted: string): Machine {
  const nodes = (all?.nodes ?? []).map(({ node, nodeName }) => ({ id: node, name: nodeName }));
  const named = nodesNamed(nodes, wanted);
  const [node, another] =
    named.length > 0 ? named : nodes.filter(({ id }) => wanted.length >= 4 && id.startsWith(wanted));
  if (node !== undefined && another === undefined) return node;
  throw new CommandFailure({
    code: "not-found",
    message: `${node === undefined ? "no responding" : "more than one"} node is named ${wanted}; nothing was removed`,
    next: "muster nodes lists the names and IDs, and muster volume forget abandons the data of a lost machine",
  });
}

function rowsOf(all: VolumesView | undefined, { old }: RemovalOptions): readonly Row[] {
  return (all?.nodes ?? []).flatMap(({ node: id, nodeName, volumes, oldCopies = [] }) => {
    const node = { id, name: nodeName };
    return (old ? oldCopies : volumes).map((row) => {
      const copy = "copy" in row ? row.copy : undefined;
      const replica = copy?.replica ?? replicaOf(row.volume.split(",")[0] ?? "");
      return { ...row, node, replica, isCopy: copy !== undefined };
    });
  });
}

function rowsFor(target: RemovalTarget, rows: readonly Row[]): readonly Row[] {
  return rows.filter((row) => overlaps(row, namedOf(target)) && row.node.id === (target.node ?? row.node).id);
}

/** Returns the target once for each node that lists it. */
function located(
  target: RemovalTarget,
  rows: readonly Row[],
  options: RemovalOptions,
): readonly RemovalTarget[] {
  return formsOf(target, options).flatMap((form) =>
    [...new Set(rowsFor(form, rows).map(({ node }) => node))].map((node) => ({ ...form, node })),
  );
}

/** Returns the names under which one node may store the target. It stores a shared replicated one as the holder's. */
function formsOf(target: RemovalTarget, { old, copy }: RemovalOptions): readonly RemovalTarget[] {
  const { key, volume } = target;
  if (key.name !== undefined) return copy ? [] : [target];
  const held = { key: holderKey(key.namespace, volume), volume };
  return copy ? [held] : old ? [target, held] : [target];
}

/** Returns the target if it is a shared replicated volume, which is removed as a whole. */
async function withAllCopies(
  client: MusterClient,
  target: RemovalTarget,
  { nodes }: VolumesView,
  { old, copy, node }: RemovalOptions,
): Promise<RemovalTarget | undefined> {
  const { key, volume } = target;
  if (key.name !== undefined || (old ?? copy)) return undefined;
  const held = { ...holderKey(key.namespace, volume), volume };
  const everywhere = nodes.flatMap(({ nodeName, volumes }) =>
    volumes.some((one) => overlaps(one, held)) ? nodeName : [],
  );
  if (everywhere.length === 0 && (await findHolder(client, { ...key, name: volume })) === undefined)
    return undefined;
  if (node === undefined) return { ...target, everywhere };
  throw usageFailure(
    `${formatVolumeName(held)} is a shared replicated volume, which has copies on several nodes`,
    `to remove all copies, run ${commandFor(target, {})}; to remove only the copy on ${node}, add --copy`,
  );
}

/** Returns what the name means to the other commands. `isRenamed` is set if the name is the data's former one. */
async function otherMeaning(
  client: MusterClient,
  text: string,
  namespace: string,
): Promise<(NamedData & { readonly isRenamed?: true }) | undefined> {
  const candidates = meaningsOf(text, namespace);
  const shared = candidates.find(({ data }) => data.name === undefined);
  const found = await findNamed(client, candidates).catch(ignoreRefusal);
  return found ?? (shared && { ...(await resolveName(client, [shared])), isRenamed: true });
}

/** Returns the listed volumes of the data. A deployment without any stands for its shared volumes. */
async function targetsOf(
  client: MusterClient,
  named: NamedData,
  all: VolumesView,
  options: RemovalOptions,
): Promise<readonly RemovalTarget[]> {
  const { data, deployment, uses } = named;
  const { namespace, name, replica } = data;
  const view = deployment !== undefined && isKnown(deployment) ? deployment : undefined;
  const rows = rowsOf(all, options);
  if (name !== undefined) {
    const isOfReplica = (row: Row): boolean =>
      row.replica === undefined
        ? view?.homes?.some((home) => home.replica === replica && home.node === row.node.id) === true
        : row.replica === replica;
    const own = rows.filter((row) => isPartOf(named, row) && (replica === undefined || isOfReplica(row)));
    const key = { namespace, name };
    const csi = (options.old ? [] : (all.csi ?? [])).filter(
      (row) =>
        isPartOf(named, row) && (replica === undefined || (replicaOf(row.volume) ?? replica) === replica),
    );
    if (own.length + csi.length > 0 && options.copy === undefined)
      return [
        ...Map.groupBy(own, ({ node }) => node)
          .entries()
          .map(([node, list]) => ({
            key,
            volume: [...new Set(list.map(({ volume }) => volume))].join(),
            node,
          })),
        ...csi.map(({ volume, driver }) => ({ key, volume: `${volume}@${driver}` })),
      ];
  }
  const standing =
    view && named.volumes === undefined ? standsFor(view.spec, { withPlain: true }) : undefined;
  const shared = standing ?? uses.flatMap((use) => (use.name === undefined ? use.volume : []));
  const targets: RemovalTarget[] = [];
  for (const volume of data.volume === undefined ? shared : [data.volume]) {
    const target = { key: { namespace }, volume };
    const replicated = await withAllCopies(client, target, all, options);
    targets.push(...(replicated === undefined ? located(target, rows, options) : [replicated]));
  }
  return targets;
}

/** Explains why no node lists a volume that a deployment declares. */
function refuseUnlisted(named: NamedData, { nodes }: VolumesView): void {
  const { deployment, uses } = named;
  if (
    uses.length > 0 &&
    uses.every(({ storage, stores }) => !stores && storage !== "cache" && storage !== "csi")
  )
    refuseOtherKinds(named, "this command cannot remove it");
  if (deployment === undefined || !isKnown(deployment)) return;
  const silent = deployment.homes?.find((home) => !nodes.some(({ node }) => node === home.node));
  if (silent === undefined || !uses.some(({ stores }) => stores)) return;
  const { nodeName } = silent;
  throw new CommandFailure({
    code: "not-found",
    message: `${formatNamed(named)} is on ${nodeName}, which does not respond`,
    next: `start ${nodeName} again; or, if it is lost for good, run ${commandOf({ kind: "forget-data", deployment: deploymentName(deployment), nodeName })}`,
  });
}

/** The node would refuse too, but only after the confirmation. */
async function refuseDeclared(
  client: MusterClient,
  targets: readonly RemovalTarget[],
  rows: readonly Row[],
  { old }: RemovalOptions,
): Promise<void> {
  for (const row of old ? [] : targets.flatMap((one) => rowsFor(one, rows)).filter(({ isCopy }) => !isCopy)) {
    const problem = declaredVolumeProblem(
      { ...row, node: row.node.id },
      await declaredIn(client, row.namespace),
    );
    if (problem !== undefined) throw new ProblemError(problem);
  }
}
