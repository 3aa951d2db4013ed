/**
 * The names under which users see a shared replicated volume. The API and the stored histories describe its holder,
 * which is a deployment, so clients reword their texts just before they show them.
 */
import { counted } from "./counting.ts";
import { holderNameOf, volumeOfHolderName } from "../model/storage/guest-volume.ts";
import { ownImage } from "../model/images/own-image.ts";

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
  return withVolumeNames(`${namespace}/${name}`);
}

const label = "[a-z0-9-]+";
const holder = holderNameOf(`(${label})`);
const inRemoval = new RegExp(`volume rm ${holder}/\\1`, "g");
const inCommand = new RegExp(`(muster (?:(?:volume|cohort|rollout) )?[a-z]+ (?:${label}/)?)${holder}`, "g");
const inProse = new RegExp(
  `(?:replica 0 of |deployment )?(?<![\\w/."-])(${label}/)?${holder}(?:/0|/\\2)?(: .*)?`,
  "g",
);

/** Replaces the names of holders in a message. A suggested command keeps its meaning, and a quoted name stays. */
export function withVolumeNames(text: string): string {
  if (!text.includes(holderNameOf(""))) return text;
  return text
    .replaceAll("the replicated volumes of", "the data of")
    .replace(inRemoval, "volume rm --copy $1")
    .replace(inCommand, `$1${volumePrefix}$2`)
    .replace(
      inProse,
      (_all, namespace: string = "", volume: string, rest: string = "") =>
        `volume ${namespace}${volume}${withoutReplicas(withVolumeNames(rest))}`,
    );
}

/** Like `withVolumeNames`, for a text whose subject is `name`, with or without its namespace. */
export function wordedFor(name: string, text: string): string {
  const named = withVolumeNames(text);
  return isHolderName(name) ? withoutReplicas(named) : named;
}

/** `name` may start with a namespace. */
export function isHolderName(name: string): boolean {
  return volumeOfHolderName(name.slice(name.indexOf("/") + 1)) !== undefined;
}

/** A holder's only replica stands for the mounted volume. */
function withoutReplicas(text: string): string {
  return text
    .replaceAll(" (replica 0)", "")
    .replaceAll("(replica 0 on ", "(primary on ")
    .replaceAll(` with 1 replica of ${ownImage}`, "")
    .replace(/\b(accepted|running), 1 replica\b/, "$1")
    .replace("0 of 1 replica up to date", "not mounted again yet")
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
