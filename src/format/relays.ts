/** Describes how other nodes reach an outbound-only node. Returns "" for any other node. */
export function formatRelays({
  relays,
  status,
}: {
  readonly relays?: readonly string[];
  readonly status?: string;
}): string {
  if (relays === undefined) return "";
  // The record of a node that is gone still lists its last relays.
  if (status === "dead" || status === "left") return "outbound-only";
  return relays.length === 0 ? "outbound-only, no relay" : `outbound-only via ${relays.join(",")}`;
}
