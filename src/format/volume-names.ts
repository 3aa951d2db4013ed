/**
 * The names under which users see a shared replicated volume. The API and the stored histories describe its holder,
 * which is a deployment with one replica. A formatter therefore gets its `subject`: a deployment's name, with or
 * without the namespace. Only text that arrives from an agent is reworded afterwards.
 */
import { counted } from "./counting.ts";
import { holderNameOf, volumeOfHolderName } from "../model/storage/guest-volume.ts";
import { ownImage } from "../model/images/own-image.ts";
import { commandOf } from "../model/problems/advice-text.ts";
import { type Advice } from "../model/problems/advice.ts";

/** Marks a volume where a deployment's name is expected, because a deployment may have the same name. */
export const volumePrefix = "volume:";

type Key = { readonly namespace: string; readonly name: string };

/** Returns `volume:uploads` for a holder, and any other name unchanged. */
export function shownName(name: string): string {
  const volume = volumeOfHolderName(name);
  return volume === undefined ? name : `${volumePrefix}${volume}`;
}

/** Returns `volume shop/uploads` for a holder, and `shop/web` for another deployment. */
export function formatSubject({ namespace, name }: Key): string {
  return formatName(`${namespace}/${name}`);
}

/** Like `formatSubject`, for a name with or without its namespace. */
export function formatName(subject: string): string {
  const [prefix, volume] = partsOf(subject);
  return volume === undefined ? subject : `volume ${prefix}${volume}`;
}

/** Returns `volume shop/uploads` for a holder's replica, and `shop/web/0` for another one. */
export function formatReplicaName(subject: string, replica: number): string {
  return isHolderName(subject) ? formatName(subject) : `${subject}/${replica}`;
}

/** Returns the form that commands accept: `shop/volume:uploads` or `shop/web`. */
export function asArgument(subject: string): string {
  const [prefix, volume] = partsOf(subject);
  return volume === undefined ? subject : `${prefix}${volumePrefix}${volume}`;
}

/** Like `commandOf`, whose text may be stored and therefore names the holder. */
export function formatCommand(advice: Advice): string {
  if (!("deployment" in advice) || advice.deployment === undefined) return commandOf(advice);
  return commandOf({ ...advice, deployment: asArgument(advice.deployment) });
}

/** Returns `replica 0`, or `the volume` for a holder. */
export function formatReplica(subject: string, replica: number): string {
  return isHolderName(subject) ? "the volume" : `replica ${replica}`;
}

/** Returns `2 replicas`, or `the volume` for a holder. */
export function countedReplicas(subject: string, count: number): string {
  return isHolderName(subject) ? "the volume" : counted(count, "replica");
}

/** Returns `replica 0 on n1`, or `primary on n1` for a holder. */
export function formatReplicaOn(
  subject: string,
  { replica, nodeName }: { readonly replica: number; readonly nodeName: string },
): string {
  return `${isHolderName(subject) ? "primary" : `replica ${replica}`} on ${nodeName}`;
}

export function isHolderName(subject: string): boolean {
  return partsOf(subject)[1] !== undefined;
}

/** Returns the namespace with its slash, if any, and the volume of a holder. */
function partsOf(subject: string): readonly [string, string | undefined] {
  const start = subject.indexOf("/") + 1;
  return [subject.slice(0, start), volumeOfHolderName(subject.slice(start))];
}

const label = "[a-z0-9-]+";
const holder = holderNameOf(`(${label})`);
const inRemoval = new RegExp(`volume rm ${holder}/\\1`, "g");
const inCommand = new RegExp(`(muster (?:(?:volume|cohort|rollout) )?[a-z]+ (?:${label}/)?)${holder}`, "g");
const inProse = new RegExp(
  `(?:replica 0 of |deployment )?(?<![\\w/."-])(${label}/)?${holder}(?:/0|/\\2)?(: .*)?`,
  "g",
);

/** Replaces the names of holders in an agent's text. A suggested command keeps its meaning, and a quoted name stays. */
export function withVolumeNames(text: string): string {
  if (!text.includes(holderNameOf(""))) return text;
  return text
    .replace(inRemoval, "volume rm --copy $1")
    .replace(inCommand, `$1${volumePrefix}$2`)
    .replace(
      inProse,
      (_all, namespace: string = "", volume: string, rest: string = "") =>
        `volume ${namespace}${volume}${withoutReplicas(withVolumeNames(rest))}`,
    );
}

/** Like `withVolumeNames`, for an agent's text about `subject`. */
export function wordedFor(subject: string, text: string): string {
  const named = withVolumeNames(text);
  return isHolderName(subject) ? withoutReplicas(named) : named;
}

/** A holder's only replica stands for the mounted volume. */
function withoutReplicas(text: string): string {
  return text
    .replaceAll(` with 1 replica of ${ownImage}`, "")
    .replaceAll(" of its volumes", "")
    .replace(/\b(?:replica 0|1 replica|the replica|the deployment)\b/g, "the volume");
}

/** Formats a count such as `3 replicas and 1 volume`. */
export function countedWithVolumes(
  items: readonly { readonly isVolume?: boolean | undefined }[],
  noun: string,
): string {
  const volumes = items.filter(({ isVolume }) => isVolume).length;
  if (volumes === 0) return counted(items.length, noun);
  const others = items.length === volumes ? "" : `${counted(items.length - volumes, noun)} and `;
  return `${others}${counted(volumes, "volume")}`;
}
