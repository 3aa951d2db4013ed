/**
 * Selection of a peer's underlay address. A machine advertises all its addresses, and some are unreachable
 * from here, such as those of a local bridge or of a network that only some machines share.
 */
import type { OverlayPeer } from "../../../../ports/overlay.ts";

/**
 * Returns the peer with the next usable address after `last`, wrapping around. Returns `advertised` unchanged
 * if no address is usable.
 */
export function atNextAddress(
  advertised: OverlayPeer,
  last: string | undefined,
  isUsable: (peer: OverlayPeer) => boolean,
): OverlayPeer {
  const addresses = [advertised.address, ...(advertised.otherAddresses ?? [])];
  const from = last === undefined ? 0 : addresses.indexOf(last) + 1;
  const rotated = [...addresses.slice(from), ...addresses.slice(0, from)];
  const found = rotated.map((address) => ({ ...advertised, address })).find(isUsable);
  return found === undefined || found.address === advertised.address ? advertised : found;
}

/** Returns the peer's name, with its address if it has one. */
export function formatPeer({ name, address }: OverlayPeer): string {
  return address === "" ? name : `${name} (${address})`;
}
