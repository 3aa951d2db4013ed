/** Parses the argument that names data, such as `db`, `shop/db/1`, `db/data` or `volume:uploads`. */
import { joined } from "../../format/counting.ts";
import { volumePrefix } from "../../format/volume-names.ts";
import { formatData, type DataRef } from "../../model/storage/snapshot.ts";
import { usageFailure } from "../terminal/failure.ts";
import { parseNameArgument } from "../terminal/target.ts";

/** The data that an argument may name. */
export interface Candidate {
  readonly data: DataRef;
  /** Set for `DEPLOYMENT/VOLUME`. */
  readonly volumes?: readonly string[];
}

/** Returns the possible meanings, in order of precedence. */
export function meaningsOf(text: string, namespace: string): readonly Candidate[] {
  const parts = text.split("/");
  const local = candidatesIn(namespace, parts);
  const qualified = candidatesIn(nameOf(parts[0]), parts.slice(1));
  return /\/\d+$/.test(text) ? [...local, ...qualified] : [...qualified, ...local];
}

/** Like `meaningsOf`, but throws if there is none. */
export function parseData(text: string, namespace: string): readonly [Candidate, ...Candidate[]] {
  const [first, ...others] = meaningsOf(text, namespace);
  if (first !== undefined) return [first, ...others];
  throw usageFailure(
    `${JSON.stringify(text)} is not a valid name of a deployment or a volume`,
    "use [NAMESPACE/]DEPLOYMENT[/REPLICA], [NAMESPACE/]DEPLOYMENT/VOLUME or [NAMESPACE/]volume:NAME",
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
  if (isVolume) return (second ?? "0") === "0" ? [shared] : [];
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

/** Throws if the user has named only some of the volumes that a command would affect. */
export function refusePart({ data, volumes }: Candidate, all: readonly string[]): void {
  if (volumes === undefined || all.every((one) => volumes.includes(one))) return;
  throw usageFailure(
    `this command affects all volumes of ${formatData(data)} (${joined(all)}), not only ${joined(volumes)}`,
    `name the deployment without a volume: ${formatData(data)}`,
  );
}
