/** Decides which paths may carry plain VXLAN. See "Encryption" in docs/internals/protocols/network.md. */
import type { NodeId } from "../../../model/ids.ts";
import type { EncryptionMode } from "../../../model/network/encryption.ts";
import type { OverlayPath, OverlayPeer } from "../../../ports/overlay.ts";

export interface EncryptionHistory {
  readonly isInherited: boolean;
  /** The peers whose path has been encrypted while one end was `inherited`. Such a path never falls back. */
  readonly encrypted: readonly NodeId[];
}

export interface PathEnds {
  readonly own: EncryptionMode;
  readonly other: EncryptionMode;
  readonly wasEncrypted: boolean;
}

/** Returns the peer as the overlay must treat it. A path through NAT is always encrypted, so it needs no mark. */
export function withEncryption(peer: OverlayPeer, { own, other, wasEncrypted }: PathEnds): OverlayPeer {
  if (peer.nat !== undefined) return peer;
  const { key: _, ...keyless } = peer;
  if (own === "off" && other === "off") return keyless;
  return own === "on" || other === "on" || wasEncrypted ? { ...peer, needsEncryption: true } : peer;
}

/**
 * Adds the newly encrypted paths to the history, and ends the inheritance once no member needs it. `modes` has
 * the other members, including dead ones. `isComplete` is false if a member that may need it is missing.
 */
export function nextHistory(
  history: EncryptionHistory,
  paths: readonly OverlayPath[],
  modes: ReadonlyMap<NodeId, EncryptionMode>,
  isComplete: boolean,
): EncryptionHistory {
  const encrypted = new Set(history.encrypted);
  for (const { node, isEncrypted } of paths) {
    const mode = modes.get(node);
    if (isEncrypted && (mode === "inherited" || (mode === "off" && history.isInherited))) encrypted.add(node);
  }
  const isNeeded = !isComplete || [...modes].some(([node, mode]) => mode !== "on" && !encrypted.has(node));
  return { isInherited: history.isInherited && isNeeded, encrypted: [...encrypted] };
}
