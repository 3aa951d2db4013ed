/** Describes how other nodes reach an outbound-only node. Returns "" for any other node. */
export function formatRelays({ relays }: { readonly relays?: readonly string[] }): string {
  if (relays === undefined) return "";
  return relays.length === 0 ? "outbound-only, no relay" : `outbound-only via ${relays.join(",")}`;
}
