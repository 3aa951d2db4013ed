/** Parses and resolves the argument that names data, such as `db`, `shop/db/1`, `db/data` or `volume:uploads`. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { joined } from "../../../format/counting.ts";
import { volumePrefix } from "../../../format/volume-names.ts";
import { isKnown, type ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { allVolumeMountsOf, dataVolumesOf, sharedVolumesOf } from "../../../model/deployment/template.ts";
import { hasCode, ProblemError } from "../../../model/problems/problem.ts";
import { volumeOf } from "../../../model/storage/held-volumes.ts";
import { formatData, type DataRef } from "../../../model/storage/snapshot.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { parseNameArgument } from "../../terminal/target.ts";

export const dataHelp = "[NAMESPACE/]DEPLOYMENT[/REPLICA], or a shared volume, as NAME or volume:NAME";

/** The data that an argument may name. */
export interface Candidate {
  readonly data: DataRef;
  /** Set for `DEPLOYMENT/VOLUME`. */
  readonly volumes?: readonly string[];
}

/** Returns the possible meanings, in order of precedence. */
export function parseData(text: string, namespace: string): readonly [Candidate, ...Candidate[]] {
  const parts = text.split("/");
  const local = candidatesIn(namespace, parts);
  const qualified = candidatesIn(nameOf(parts[0]), parts.slice(1));
  const [first, ...others] = /\/\d+$/.test(text) ? [...local, ...qualified] : [...qualified, ...local];
  if (first !== undefined) return [first, ...others];
  throw usageFailure(
    `${JSON.stringify(text)} is not a valid name of a deployment or a volume`,
    `use ${dataHelp}`,
  );
}

function candidatesIn(
  namespace: string | undefined,
  [first = "", second, third]: readonly string[],
): readonly Candidate[] {
  const isVolume = first.startsWith(volumePrefix);
  const name = nameOf(isVolume ? first.slice(volumePrefix.length) : first);
  if (namespace === undefined || name === undefined || third !== undefined) return [];
  const shared = { data: { namespace, volume: name } };
  if (isVolume) return second === undefined ? [shared] : [];
  const data = { namespace, name };
  if (second === undefined) return [{ data }, shared];
  if (/^\d{1,9}$/.test(second)) return [{ data: { ...data, replica: Number(second) } }];
  // `volume ls` prints the volume of replica 1 as `data.1`.
  const [, replica] = /\.(\d{1,9})(?:,|$)/.exec(second) ?? [];
  const volumes = second.split(",").map((one) => nameOf(one.replace(/\.\d+$/, "")));
  if (!volumes.every((one) => one !== undefined)) return [];
  return [{ data: replica === undefined ? data : { ...data, replica: Number(replica) }, volumes }];
}

function nameOf(text = ""): string | undefined {
  const name = parseNameArgument(text);
  return name.ok ? name.value : undefined;
}

/**
 * Returns the first meaning that exists, or else the first meaning. With `allowsPart`, one volume of a deployment
 * may stand for all of them.
 */
export async function resolveData(
  client: MusterClient,
  text: string,
  namespace: string,
  { allowsPart = false } = {},
): Promise<DataRef> {
  const candidates = parseData(text, namespace);
  for (const candidate of candidates) {
    const { data, volumes } = candidate;
    const { name } = data;
    if (name === undefined) {
      if (candidates.length === 1 || (await hasSharedVolume(client, data).catch(ignoreAbsent))) return data;
      continue;
    }
    const found = await findDeployment(client, data.namespace, name);
    if (found === undefined) continue;
    if (volumes === undefined) return data;
    if (!isKnown(found)) continue;
    const mounted = allVolumeMountsOf(found.spec.template).map(({ volume }) => volume);
    if (!volumes.every((one) => mounted.includes(one))) continue;
    const all = dataVolumesOf(found.spec.template);
    if (all.length > 0 && !volumes.every((one) => all.includes(one)))
      throw new ProblemError({
        code: "unsupported",
        message: `${text} cannot have snapshots: it is a cache, a network volume or a CSI volume`,
        next: `use the snapshots of its storage system; a snapshot of ${formatData(data)} contains only ${joined(all)}`,
      });
    if (!allowsPart) refusePart(candidate, all);
    return data;
  }
  const [{ data, volumes }] = candidates;
  if (volumes === undefined) {
    if (allowsPart) await refuseOwnVolume(client, data);
    return data;
  }
  throw new ProblemError({
    code: "not-found",
    message: `no deployment ${formatData(data)} mounts ${joined(volumes)}`,
    next: "muster volume ls lists the volumes",
  });
}

/** Throws if the name, which no deployment has, is that of a deployment's own volume. */
async function refuseOwnVolume(client: MusterClient, { namespace, name = "" }: DataRef): Promise<void> {
  const owners = ((await client.deployments(namespace).catch(ignoreAbsent)) ?? []).filter(
    (one) => isKnown(one) && dataVolumesOf(one.spec.template).includes(name),
  );
  if (owners.length > 0)
    throw new ProblemError({
      code: "not-found",
      message: `${name} is neither a deployment nor a shared volume, but a deployment's own volume`,
      next: `name the deployment: ${owners.map((one) => `${namespace}/${one.name}`).join(" or ")}`,
    });
}

/** Throws if the user has named only some of the volumes that a command would affect. */
export function refusePart({ data, volumes }: Candidate, all: readonly string[]): void {
  if (volumes === undefined || all.every((one) => volumes.includes(one))) return;
  throw usageFailure(
    `this command affects all volumes of ${formatData(data)} (${joined(all)}), not only ${joined(volumes)}`,
    `name the deployment without a volume: ${formatData(data)}`,
  );
}

export async function findDeployment(
  client: MusterClient,
  namespace: string,
  name: string,
): Promise<ListedDeployment | undefined> {
  const found = await client.find({ namespace, name }).catch(ignoreAbsent);
  return found?.status === "active" ? found : undefined;
}

async function hasSharedVolume(client: MusterClient, { namespace, volume }: DataRef): Promise<boolean> {
  const isDeclared = (await client.deployments(namespace)).some(
    (one) =>
      volumeOf(one) === volume ||
      (isKnown(one) && sharedVolumesOf(one.spec).includes(`${namespace}/${volume}`)),
  );
  if (isDeclared) return true;
  const { nodes } = await client.allVolumes({});
  return nodes.some(({ volumes }) =>
    volumes.some((one) => one.namespace === namespace && one.name === undefined && one.volume === volume),
  );
}

/** A `catch` handler. One meaning of `db/data` is in the namespace `db`, which the user may not be allowed to see. */
function ignoreAbsent(error: unknown): undefined {
  if (!hasCode(error, "not-found", "forbidden")) throw error;
}
