/**
 * The history of a fleet's keys. Permanently removing ("forgetting") a node retires the current certificate
 * authority and creates a new one, whose key the removed node never had. Each key change lists the remaining
 * nodes, whose old certificates stay valid.
 */
import { commandName } from "../problems/advice-text.ts";
import type { NodeId } from "../ids.ts";

/** The keys that admit nodes to a fleet and secure their communication. */
export interface Authority {
  readonly rootPem: string;
  /** The key that signs certificates and invites. */
  readonly issuingKeyPem: string;
  /** 32 bytes as hex digits. */
  readonly datagramKey: string;
}

export interface ForgottenNode {
  readonly id: NodeId;
  readonly name: string;
  /** Wall-clock time on the node that received the request. */
  readonly atMs: number;
}

export interface KeyChange extends Authority {
  readonly forgotten: ForgottenNode;
  /** The only nodes whose certificates from the retired authority remain valid. */
  readonly members: readonly NodeId[];
  /** Replaces `members` with partial views: the nodes that this node knew. Each node has its own list. */
  readonly known?: readonly NodeId[];
  /** Set once the fleet encrypts secrets with its newest key. The flag is not part of the chain's identity. */
  readonly rotatesSecretKey?: true;
}

export interface KeyChain {
  /** The initial keys, from which the fleet's id derives even after rotations. */
  readonly founding: Pick<Authority, "rootPem" | "datagramKey">;
  /** Sorted oldest first. */
  readonly changes: readonly KeyChange[];
  /** The datagram keys of chains that diverged from this one. They only decrypt secrets. */
  readonly divergedKeys?: readonly string[];
}

/**
 * Returns whether `longer` strictly extends `shorter`. The secret keys are compared too, so only a node that
 * has all keys of `shorter` can produce an extension. A removed node cannot produce one, because it lacks the
 * newest keys.
 */
export function isExtension(longer: KeyChain, shorter: KeyChain): boolean {
  if (longer.changes.length <= shorter.changes.length) return false;
  return textOf(cutTo(longer, shorter.changes.length)) === textOf(shorter);
}

/** A chain travels in one message of at most 16 MiB, and its schema allows 4,096 changes. */
export const keyChangesMax = 4_000;
const keyChainBytesMax = 15 * 1024 * 1024;

/** Returns whether the chain has no room for another change. */
export function isFull(chain: KeyChain): boolean {
  return (
    chain.changes.length >= keyChangesMax || JSON.stringify(sharedChain(chain)).length >= keyChainBytesMax
  );
}

/** Serializes a chain deterministically. */
export function textOf({ founding, changes }: KeyChain): string {
  const authority = ({ rootPem, datagramKey }: KeyChain["founding"]) => [rootPem, datagramKey];
  return JSON.stringify([
    authority(founding),
    ...changes.map((change) => [
      ...authority(change),
      change.issuingKeyPem,
      [change.forgotten.id, change.forgotten.name, change.forgotten.atMs],
      change.members,
    ]),
  ]);
}

/** Returns the chain for another node, without this node's own allowlists. */
export function sharedChain({ founding, changes }: KeyChain): KeyChain {
  return { founding, changes: changes.map(({ known: _known, ...change }) => change) };
}

function cutTo({ founding, changes }: KeyChain, length: number): KeyChain {
  return { founding, changes: changes.slice(0, length) };
}

export function forgottenIn({ changes }: KeyChain, id: NodeId): ForgottenNode | undefined {
  return changes.find(({ forgotten }) => forgotten.id === id)?.forgotten;
}

/** Returns the root certificates against which certificates are verified, newest first. */
export function rootsOf({ founding, changes }: KeyChain): readonly string[] {
  return [founding, ...changes].map(({ rootPem }) => rootPem).toReversed();
}

/**
 * Returns why the node `id` no longer belongs to the fleet, or undefined if it still does. `rootAt` is the
 * index in `rootsOf` of the root that certified the node.
 */
export function exclusionOf(chain: KeyChain, id: NodeId, rootAt: number): string | undefined {
  const forgotten = forgottenIn(chain, id);
  if (forgotten !== undefined)
    return `the fleet has forgotten ${forgotten.name}, by ${commandName("forget-node")}`;
  // Find the key change that retired the certifying root. The newest root (index 0) is not retired.
  const ending = rootAt === 0 ? undefined : chain.changes.at(-rootAt);
  return ending === undefined || (ending.known ?? ending.members).includes(id)
    ? undefined
    : "the fleet's keys changed while this node was not a known member: it must join again with an invite";
}

/**
 * Returns whether the key changes list `id` as a fleet member, or true if the keys never changed. A node that
 * joined after the last change is not listed, and must prove its membership with its certificate.
 */
export function isKnownTo(chain: KeyChain, id: NodeId): boolean {
  const { changes } = chain;
  if (changes.length === 0) return true;
  return (
    forgottenIn(chain, id) === undefined && changes.some(({ members, known = members }) => known.includes(id))
  );
}

/**
 * Returns whether a connection that was authenticated under the chain `before` may stay open under `after`.
 * Only the first new change can allow it: a later one may list an ID that a forgotten machine has certified.
 */
export function staysConnected(before: KeyChain, after: KeyChain, id: NodeId): boolean {
  const { length } = before.changes;
  if (after.changes.length === length) return true;
  return forgottenIn(after, id) === undefined && isKnownTo(cutTo(after, length + 1), id);
}

export function isSecretKeyRotated({ changes }: KeyChain): boolean {
  return changes.some(({ rotatesSecretKey }) => rotatesSecretKey);
}

export interface SecretKeySet {
  readonly isRotated: boolean;
  /** All keys for secrets except the fleet's first one. */
  readonly keys?: readonly string[];
}

export const divergedKeysMax = 4_096;

export function secretKeysOf(chain: KeyChain): Required<SecretKeySet> {
  const own = chain.changes.map(({ datagramKey }) => datagramKey).toReversed();
  return { isRotated: isSecretKeyRotated(chain), keys: [...own, ...(chain.divergedKeys ?? [])] };
}

/** Returns the chain with these keys for secrets added, or the same object if nothing is new. */
export function withSecretKeys(chain: KeyChain, { isRotated, keys = [] }: SecretKeySet): KeyChain {
  const newest = chain.changes.at(-1);
  const added = new Set(keys).difference(new Set(secretKeysOf(chain).keys));
  const rotates = isRotated && !isSecretKeyRotated(chain);
  if (newest === undefined || (added.size === 0 && !rotates)) return chain;
  return {
    ...chain,
    ...(rotates && { changes: chain.changes.with(-1, { ...newest, rotatesSecretKey: true }) }),
    ...(added.size > 0 && {
      divergedKeys: [...(chain.divergedKeys ?? []), ...added].slice(0, divergedKeysMax),
    }),
  };
}
