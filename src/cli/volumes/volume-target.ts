/** The resolver of all commands that take the name of data (docs/reference/volumes.md#volume-names). */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { joined } from "../../format/counting.ts";
import { namePattern } from "../../manifest/values/fields.ts";
import { isKnown, unknownProblem, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { hasCode, ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";
import { isHolder, volumeOf } from "../../model/storage/held-volumes.ts";
import { formatData, type DataRef } from "../../model/storage/snapshot.ts";
import {
  isSharedVolume,
  ownVolumesOf,
  standsFor,
  volumesOf,
  type VolumeUse,
} from "../../model/storage/volumes.ts";
import type { DeploymentView, VolumeView } from "../../model/views.ts";
import { usageFailure } from "../terminal/failure.ts";
import { parseData, type Candidate } from "./data-name.ts";

/** The data that an argument names. */
export interface NamedData extends Candidate {
  /** False for a name that no spec and no node has. */
  readonly exists: boolean;
  /** The active deployment or, for a shared replicated volume, its holder. */
  readonly deployment?: ListedDeployment;
  /** The named volumes in the active specs. */
  readonly uses: readonly VolumeUse[];
  /** Set if no spec has the named volumes: the nodes and CSI drivers that still have them. */
  readonly leftOverOn?: readonly string[];
}

export function holderKey(namespace: string, volume: string): DeploymentKey {
  return { namespace, name: holderNameOf(volume) };
}

/** Returns the deployment that would record the nodes of the data, if the data is not a plain shared volume. */
export function keyOf({ namespace, name, volume = "" }: DataRef): DeploymentKey {
  return name === undefined ? holderKey(namespace, volume) : { namespace, name };
}

/** Returns the holder of the volume with this name, if there is one. */
export async function findHolder(
  client: MusterClient,
  { namespace, name }: DeploymentKey,
): Promise<ListedDeployment | undefined> {
  const key = holderKey(namespace, name);
  const found = namePattern.test(key.name) ? await client.find(key).catch(ignoreRefusal) : undefined;
  return found !== undefined && isHolder(found) ? found : undefined;
}

/** Runs the request for the deployment or, if there is none, for the volume of the same name. */
export async function onDeploymentOrVolume<T>(
  client: MusterClient,
  key: DeploymentKey,
  request: (key: DeploymentKey) => Promise<T>,
): Promise<T> {
  try {
    return await request(key);
  } catch (error) {
    if (!hasCode(error, "not-found") || (await findHolder(client, key)) === undefined) throw error;
    return request(holderKey(key.namespace, key.name));
  }
}

/** Like `parseData`, for a command that takes no snapshot. `DEPLOYMENT/VOLUME@DRIVER` names a CSI volume. */
export async function candidatesOf(
  client: MusterClient,
  text: string,
  namespace: string,
  next = "name the data without @ and the snapshot's name",
): Promise<readonly [Candidate, ...Candidate[]]> {
  const [path = "", driver] = text.split("@");
  if (driver === undefined) return parseData(text, namespace);
  const { csi = [] } = await client.allVolumes({ limit: 1 });
  const candidate = parseData(path, namespace).find(
    (one) => one.volumes !== undefined && csi.some((row) => row.driver === driver && isPartOf(one, row)),
  );
  if (candidate !== undefined) return [candidate];
  throw usageFailure(`${JSON.stringify(text)} names a snapshot instead of data`, next);
}

/** Returns the first meaning that exists. A deployment's leftovers come last, and so hide no other meaning. */
export async function findNamed(
  client: MusterClient,
  candidates: readonly Candidate[],
): Promise<NamedData | undefined> {
  let listing: Promise<readonly StoredRow[]> | undefined;
  const rowsOf = async (candidate: Candidate): Promise<readonly StoredRow[]> =>
    (await (listing ??= storedRows(client))).filter((row) => isPartOf(candidate, row));
  for (const candidate of candidates) {
    const { name } = candidate.data;
    const found = await (name === undefined ? asShared(client, candidate) : asDeployment(client, candidate));
    if (found !== undefined) return found;
    if (name === undefined && (await rowsOf(candidate)).some((row) => row.name === undefined && !row.isOld))
      return { ...candidate, exists: true, uses: [] };
  }
  for (const candidate of candidates) {
    const rows = await rowsOf(candidate);
    if (rows.length > 0)
      return {
        ...candidate,
        exists: true,
        uses: [],
        leftOverOn: [...new Set(rows.map(({ place }) => place))],
      };
  }
  return undefined;
}

/** Like `findNamed`, for a command that needs existing data. Without any, returns the first meaning. */
export async function resolveName(
  client: MusterClient,
  candidates: readonly [Candidate, ...Candidate[]],
): Promise<NamedData> {
  const found = await findNamed(client, candidates);
  if (found !== undefined && (found.leftOverOn === undefined || found.data.name !== undefined)) return found;
  for (const { data } of candidates) {
    const { namespace, volume } = data;
    if (volume === undefined) continue;
    const owners = await ownersOf(client, namespace, volume);
    const [owner, another] = owners;
    if (owner === undefined) continue;
    const named = await asDeployment(client, { data: { namespace, name: owner.name }, volumes: [volume] });
    // The name of a Compose volume stays when x-muster-copies gives the volume to one service.
    if (another === undefined && named?.uses.every(({ storage }) => storage !== "plain") === true)
      return named;
    throw new ProblemError({
      code: "not-found",
      message: `${volume} is neither a deployment nor a shared volume, but a deployment's own volume`,
      next: `name the deployment: ${owners.map(({ name }) => `${namespace}/${name}/${volume}`).join(" or ")}`,
    });
  }
  return found ?? firstMeaning(candidates);
}

/** Returns the meaning of a name that nothing has. Throws for a volume of a deployment. */
export function firstMeaning([first]: readonly [Candidate, ...Candidate[]]): NamedData {
  if (first.volumes === undefined) return { ...first, exists: false, uses: [] };
  throw new ProblemError({
    code: "not-found",
    message: `no deployment ${formatData(first.data)} mounts ${joined(first.volumes)}`,
    next: "muster volume ls lists the volumes",
  });
}

/** Returns the only shared replicated volume that the data stands for, or else the data. Throws if there are several. */
export async function withOnlyVolume(client: MusterClient, named: NamedData): Promise<NamedData> {
  const { data, deployment } = named;
  if (data.name === undefined || deployment === undefined || !isKnown(deployment)) return named;
  const isNamed = (volume: string): boolean => named.volumes?.includes(volume) ?? true;
  const shared = standsFor(deployment.spec)
    .filter(isNamed)
    .map((volume) => ({ namespace: data.namespace, volume }));
  const [only, another] = shared;
  if (another !== undefined)
    throw usageFailure(
      `${formatData(data)} uses several replicated volumes`,
      `name one of them: ${shared.map(formatData).join(", ")}`,
    );
  return (only && (await asShared(client, { data: only }))) ?? named;
}

const otherKinds = {
  cache: ["a cache", "Muster never copies a cache"],
  network: ["a network volume", "use the tools of its storage system"],
  csi: ["a CSI volume", "use the tools of its storage system"],
  snapshot: ["a mounted snapshot", "muster volume ls --snapshots lists the snapshots"],
} as const;

/**
 * Throws unless the name has a plain or replicated volume that a spec stores, or is an unknown name.
 * `consequence` follows "so" in the message, as in "it cannot move".
 */
export function refuseOtherKinds(named: NamedData, consequence: string): void {
  const { data, volumes, uses, leftOverOn } = named;
  if (leftOverOn !== undefined)
    throw new ProblemError({
      code: "not-found",
      message: `${formatNamed(named)} is left over on ${joined(leftOverOn)}: no deployment mounts it, so ${consequence}`,
      next: "first apply a manifest that mounts it; muster volume rm removes it",
    });
  const isOwn = ({ name, storage }: VolumeUse): boolean =>
    (storage === "plain" || storage === "replicated") && (name ?? data.name) === data.name;
  const other = uses.find((use) => !isOwn(use));
  if (other === undefined || (volumes === undefined && uses.some(isOwn))) return;
  const subject = formatNamed(data.name === undefined ? named : { data, volumes: [other.volume] });
  const owner = formatData({ ...other, namespace: data.namespace });
  const [kind, next] =
    other.storage === "plain" || other.storage === "replicated"
      ? [`a mount of another deployment's volume`, `name that deployment: ${owner}`]
      : otherKinds[other.storage];
  throw new ProblemError({ code: "unsupported", message: `${subject} is ${kind}, so ${consequence}`, next });
}

export function formatNamed({ data, volumes }: Candidate): string {
  return volumes === undefined ? formatData(data) : `${data.namespace}/${data.name}/${volumes.join()}`;
}

export async function findDeployment(
  client: MusterClient,
  key: DeploymentKey,
): Promise<ListedDeployment | undefined> {
  const found = namePattern.test(key.name) ? await client.find(key).catch(ignoreAbsent) : undefined;
  return found?.status === "active" ? found : undefined;
}

/** Returns the namespace's active deployments that respond, without one-off runs. */
export async function declaredIn(
  client: MusterClient,
  namespace: string,
): Promise<readonly DeploymentView[]> {
  const listed = (await client.deployments(namespace).catch(ignoreAbsent)) ?? [];
  return listed.filter(isKnown).filter(({ status, spec }) => status === "active" && !spec.template.oneOff);
}

/** Returns the deployments that have a volume of this name for themselves, of any kind. */
async function ownersOf(
  client: MusterClient,
  namespace: string,
  volume: string,
): Promise<readonly DeploymentView[]> {
  const all = await declaredIn(client, namespace);
  const keeping = all.filter(({ spec }) => ownVolumesOf(spec).some((use) => use.volume === volume));
  if (keeping.length > 0) return keeping;
  return all.filter(({ name, spec }) =>
    volumesOf(spec).some((use) => use.volume === volume && use.name === name),
  );
}

async function asDeployment(client: MusterClient, candidate: Candidate): Promise<NamedData | undefined> {
  const { data, volumes } = candidate;
  const deployment = await findDeployment(client, keyOf(data));
  if (deployment === undefined) return undefined;
  const all = isKnown(deployment) ? volumesOf(deployment.spec) : [];
  const held = volumeOf(deployment);
  if (held !== undefined && (volumes ?? [held]).join() === held)
    return { data: { namespace: data.namespace, volume: held }, exists: true, deployment, uses: all };
  if (volumes === undefined) return { data, exists: true, deployment, uses: all };
  if (!isKnown(deployment)) throw new ProblemError(unknownProblem(deployment, "its volumes are not known"));
  const uses = all.filter(({ volume }) => volumes.includes(volume));
  const areMounted = volumes.every((one) => uses.some(({ volume }) => volume === one));
  return areMounted ? { ...candidate, exists: true, deployment, uses } : undefined;
}

async function asShared(client: MusterClient, { data }: Candidate): Promise<NamedData | undefined> {
  const holder = await findDeployment(client, keyOf(data));
  if (holder !== undefined && isHolder(holder))
    return { data, exists: true, deployment: holder, uses: isKnown(holder) ? volumesOf(holder.spec) : [] };
  const uses = (await declaredIn(client, data.namespace))
    .flatMap(({ spec }) => volumesOf(spec))
    .filter(({ name, volume }) => name === undefined && volume === data.volume);
  return uses.length > 0 ? { data, exists: true, uses } : undefined;
}

type Row = Pick<VolumeView, "namespace" | "name" | "volume">;
type StoredRow = Row & { readonly place: string; readonly isOld: boolean };

async function storedRows(client: MusterClient): Promise<readonly StoredRow[]> {
  const { nodes = [], csi = [] } = (await client.allVolumes({}).catch(ignoreAbsent)) ?? {};
  return [
    ...nodes.flatMap(({ nodeName: place, volumes, oldCopies = [] }) => [
      ...volumes.map((one) => ({ ...one, place, isOld: false })),
      ...oldCopies.map((one) => ({ ...one, place, isOld: true })),
    ]),
    ...csi.map((one) => ({ ...one, place: `the CSI driver ${one.driver}`, isOld: false })),
  ];
}

/** Returns whether a row of `volume ls` has one of the named volumes, for any replica. */
export function isPartOf({ data, volumes }: Candidate, row: Row): boolean {
  if (row.namespace !== data.namespace) return false;
  if (data.name === undefined) return isSharedVolume(row) && row.volume === data.volume;
  const names = row.volume.split(",").map((one) => one.replace(/\.\d+$/, ""));
  return row.name === data.name && (volumes?.some((one) => names.includes(one)) ?? true);
}

/** A `catch` handler. One meaning of `db/data` is in the namespace `db`, which the user may not be allowed to see. */
function ignoreAbsent(error: unknown): undefined {
  if (!hasCode(error, "not-found", "forbidden")) throw error;
}
