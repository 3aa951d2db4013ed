/**
 * The keys that a fleet has had. Each machine that is forgotten ends one authority and begins the next, which it never held:
 * what it knows lets nobody in any more. Whoever was certified before stays who it is, by a list in the change.
 */
import { commandName } from "./advice-words.ts";
import type { NodeId } from "./ids.ts";

/** What lets machines into a fleet, and them hear each other. */
export interface Authority {
  readonly rootPem: string;
  /** Certificates and invites are signed with it. */
  readonly issuingKeyPem: string;
  /** 32 bytes as hex digits. */
  readonly datagramKey: string;
}

export interface ForgottenNode {
  readonly id: NodeId;
  readonly name: string;
  /** Wall clock of the machine where that was asked for. */
  readonly atMs: number;
}

export interface KeyChange extends Authority {
  readonly forgotten: ForgottenNode;
  /** For these alone the certificates of the authority that ends are good from then on. */
  readonly members: readonly NodeId[];
}

export interface KeyChain {
  /** The fleet's name for machines and its secret files hang on these, whatever becomes of the rest. */
  readonly founding: Pick<Authority, "rootPem" | "datagramKey">;
  /** The newest last. */
  readonly changes: readonly KeyChange[];
}

/**
 * Whether `longer` says all that `shorter` says, and more. Only who held the keys of `shorter` can have written it,
 * because the secrets are compared, too: a forgotten machine adds nothing to a chain that has gone on without it.
 */
export function isExtension(longer: KeyChain, shorter: KeyChain): boolean {
  if (longer.changes.length <= shorter.changes.length) return false;
  return textOf(cutTo(longer, shorter.changes.length)) === textOf(shorter);
}

/** The same chain is the same text. */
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

function cutTo({ founding, changes }: KeyChain, length: number): KeyChain {
  return { founding, changes: changes.slice(0, length) };
}

export function forgottenIn({ changes }: KeyChain, id: NodeId): ForgottenNode | undefined {
  return changes.find(({ forgotten }) => forgotten.id === id)?.forgotten;
}

/** The roots by which certificates are judged, the newest first. */
export function rootsOf({ founding, changes }: KeyChain): readonly string[] {
  return [founding, ...changes].map(({ rootPem }) => rootPem).toReversed();
}

/** Why `id`, certified by the root with this place in `rootsOf`, is no member any more; undefined when it is one. */
export function exclusionOf(chain: KeyChain, id: NodeId, rootAt: number): string | undefined {
  const forgotten = forgottenIn(chain, id);
  if (forgotten !== undefined)
    return `the fleet has forgotten ${forgotten.name}, by ${commandName("forget-node")}`;
  // The change that ended this authority; the newest one has not ended.
  const ending = rootAt === 0 ? undefined : chain.changes.at(-rootAt);
  return ending === undefined || ending.members.includes(id)
    ? undefined
    : "the fleet's keys have changed while it was unknown here: it has to join anew, by an invite";
}

/** Whether `id` is a member by what the changes say; one that joined since the last of them has to prove it. */
export function isKnownTo(chain: KeyChain, id: NodeId): boolean {
  const { changes } = chain;
  if (changes.length === 0) return true;
  return forgottenIn(chain, id) === undefined && changes.some(({ members }) => members.includes(id));
}
