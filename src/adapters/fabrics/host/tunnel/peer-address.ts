/**
 * Selection of a peer's underlay address. A machine advertises all its addresses, and some are unreachable
 * from here, such as those of a local bridge or of a network that only some machines share.
 */
import type { OverlayPeer } from "../../../../ports/overlay.ts";

/**
 * Returns the peer with the next usable address after `last`, wrapping around. Returns it unchanged if no
 * address is usable.
 */
export function atNextAddress(
  told: OverlayPeer,
  last: string | undefined,
  mayLead: (peer: OverlayPeer) => boolean,
): OverlayPeer {
  const addresses = [told.address, ...(told.otherAddresses ?? [])];
  const from = last === undefined ? 0 : addresses.indexOf(last) + 1;
  const inTurn = [...addresses.slice(from), ...addresses.slice(0, from)];
  const found = inTurn.map((address) => ({ ...told, address })).find(mayLead);
  return found === undefined || found.address === told.address ? told : found;
}
