/**
 * The order in which a shared replicated volume and its users stop. The users get their stop signal first. If the
 * volume cannot wait for them, its unmount kills them (node/replication/guests.ts).
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { allVolumeMountsOf, isHolderTemplate } from "../../../model/deployment/template.ts";
import { guestVolumesOf, holderNameOf, type GuestVolume } from "../../../model/storage/guest-volume.ts";
import { ownsVolume, isUserOf } from "../../../model/storage/guest.ts";
import type { Instant } from "../../machine.ts";
import { isCompleted, isUnmounted, type Instance } from "../promises/instance.ts";
import type { PromiseTable } from "../promises/promise-table.ts";

/** Returns the replicas that use a holder's volume, and none for any other replica. */
export function usersOf({ entry: { terms } }: Instance, table: PromiseTable): readonly Instance[] {
  if (!isHolderTemplate(terms.template)) return [];
  return [...table.instances.values()].filter(({ entry }) => isUserOf(entry.terms, terms));
}

/** Returns whether a holder must postpone its stop. */
export function awaitsUsers(holder: Instance, table: PromiseTable, now: Instant): boolean {
  const { entry, mounts, lease } = holder;
  if (mounts?.state !== "ready" || mounts.isClosing || mounts.brokenBy !== undefined) return false;
  const isStopping = entry.desired === "released" || table.haltCauseOf(holder) !== undefined;
  return isStopping && now < (lease?.stopsAt ?? 0) && !usersOf(holder, table).every(isUnmounted);
}

/** Returns why a user must stop. It `leaves` if its leader must place it again, and otherwise waits on this node. */
export function volumeStopOf(
  user: Instance,
  table: PromiseTable,
  now: Instant,
): { readonly cause: Cause; readonly leaves: boolean } | undefined {
  const { namespace, template } = user.entry.terms;
  if (user.mounts === undefined || user.entry.desired === "released" || isCompleted(user)) return undefined;
  const ownerOf = (used: GuestVolume): Instance | undefined =>
    table.instances
      .values()
      .find(({ entry }) => entry.desired === "running" && ownsVolume(entry.terms, used));
  const used = guestVolumesOf(namespace, allVolumeMountsOf(template));
  const holders = used
    .filter(({ name, volume }) => name === holderNameOf(volume))
    .map((held) => ({ volume: held.volume, holder: ownerOf(held) }));
  const gone = holders.find(({ holder }) => holder === undefined);
  if (gone !== undefined) return { cause: causeText("volume-left", { volume: gone.volume }), leaves: true };
  // A guest's try must not start beside a primary that is stopping. Once it has started, it works until the unmount.
  const closing = user.entry.isUnstarted && used.find((one) => ownerOf(one) === undefined);
  if (closing)
    return {
      cause: causeText("volume-unmounting", { owner: closing.name, volume: closing.volume }),
      leaves: true,
    };
  const expiring = holders.find(({ holder }) => now >= (holder?.lease?.stopsAt ?? Infinity));
  return expiring && { cause: causeText("volume-unavailable", { volume: expiring.volume }), leaves: false };
}
