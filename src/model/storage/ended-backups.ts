/**
 * Backups end when their add-on is deleted by anything but `muster remove`. The add-on's store outlives it, so the
 * store's keys show whether the user has accepted that end.
 */
import { publicStatusKey, removalMarkerKey, type ValueView } from "./store.ts";

/** The key of the arguments of `muster add` that installed the add-on, with a placeholder for each file. */
export const backupArgumentsKey = "muster.arguments";

/**
 * The key that `muster remove` writes for an add-on that is already gone. The removal marker would not do, because
 * it also vouches that no editor has written to the store.
 */
export const endAcceptedKey = "muster.ended";

/** The document that a fleet restore creates in each namespace with off-site backups. */
export const unfinishedRestoreName = "muster-unfinished-restore";

/** Returns whether the store has a status that is newer than any acceptance of the end. */
export function expectsBackups(values: readonly Pick<ValueView, "key" | "version">[]): boolean {
  const versionOf = (key: string): number => values.find((one) => one.key === key)?.version ?? 0;
  return versionOf(publicStatusKey) > Math.max(versionOf(removalMarkerKey), versionOf(endAcceptedKey));
}
