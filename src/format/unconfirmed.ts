/** Text for the machines that did not confirm a fleet-wide change. */
import type { NamespaceChange } from "../model/network/network-views.ts";

/** Returns an empty string if all machines confirmed. */
export function formatUnconfirmed({
  unreachable = [],
  confirmedShare = 1,
}: Pick<NamespaceChange, "unreachable" | "confirmedShare">): string {
  const names = unreachable.join(", ");
  if (confirmedShare === 1) return names;
  return `all machines: ${Math.floor(confirmedShare * 1_000) / 10}% confirmed${names === "" ? "" : `, but not ${names}`}`;
}
