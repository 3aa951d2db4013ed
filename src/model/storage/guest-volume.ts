/** The volume that a mount with `from` refers to. See guest.ts. */
import { causeText, type Cause } from "../causes/cause.ts";
import type { Mount } from "../deployment/spec.ts";

export const volumeOwnerPattern = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\/(0|[1-9]\d{0,3}))?$/;
export const volumeOwnerRule = "NAME or NAME/REPLICA of a deployment in the same namespace";

const holderPrefix = "volume--";
/** The name of a holder must be a DNS label. */
export const heldVolumeNameMax = 63 - holderPrefix.length;

/** Returns the name of the deployment that owns a shared replicated volume (volume-holder.ts). */
export function holderNameOf(volume: string): string {
  return `${holderPrefix}${volume}`;
}

/** The inverse of `holderNameOf`. A user's deployment may have such a name too, so prefer `heldVolumeOf`. */
export function volumeOfHolderName(name: string): string | undefined {
  return name.startsWith(holderPrefix) ? name.slice(holderPrefix.length) : undefined;
}

/** Returns whether the mount is of a shared replicated volume. */
export function isHeld({ volume, from }: { readonly volume: string; readonly from?: string }): boolean {
  return from === holderNameOf(volume);
}

export interface GuestVolume {
  readonly namespace: string;
  readonly name: string;
  readonly replica: number;
  readonly volume: string;
}

export function guestVolumesOf(namespace: string, mounts: readonly Mount[]): readonly GuestVolume[] {
  return mounts.flatMap((mount) => {
    if (mount.kind !== "volume" || mount.from === undefined) return [];
    const [name = "", replica = "0"] = mount.from.split("/");
    return { namespace, name, replica: Number(replica), volume: mount.volume };
  });
}

/** Returns the reason why a guest cannot run on a node that does not have the volume mounted. */
export function formatMissingOwner({ name, replica, volume }: GuestVolume): Cause {
  if (name === holderNameOf(volume)) return causeText("volume-not-mounted", { volume });
  return causeText("owner-missing", { owner: replica === 0 ? name : `${name}/${replica}`, volume });
}
