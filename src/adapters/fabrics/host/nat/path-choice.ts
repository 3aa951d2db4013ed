/** The decisions of an outbound-only node about its paths and WireGuard handshakes, as pure functions. */
import type { Instant } from "../../../../core/machine.ts";
import type { NodeId } from "../../../../model/ids.ts";

/** A path to another outbound-only node: the ID of a relay, or `direct`. */
export type Path = NodeId | undefined;
export const direct = undefined;

/** Returns `relays`, best first: responsive relays precede the others, and then the peer's own relays do. */
export function rankRelays(
  relays: readonly NodeId[],
  ofPeer: readonly NodeId[],
  unresponsive: ReadonlySet<NodeId>,
): readonly NodeId[] {
  const all = [...new Set([...ofPeer.filter((relay) => relays.includes(relay)), ...relays.toSorted()])];
  return all.toSorted((a, b) => Number(unresponsive.has(a)) - Number(unresponsive.has(b)));
}

/**
 * Returns the paths to probe. A direct path in use is probed alone. Otherwise the list also has the current
 * relay, the best other relay, and one of the rest in rotation.
 */
export function pathsToProbe(current: Path, ranked: readonly NodeId[], turn: number): readonly Path[] {
  if (current === direct) return [direct];
  const [next, ...rest] = ranked.filter((relay) => relay !== current);
  return [...new Set([direct, current, next, rest[turn % rest.length]])];
}

/** Returns the path to use, given the paths on which the last probes got a reply. */
export function choosePath(current: Path, ranked: readonly NodeId[], replied: ReadonlySet<Path>): Path {
  if (replied.has(direct)) return direct;
  const relays = current !== direct && ranked.includes(current) ? [current, ...ranked] : ranked;
  return relays.find((relay) => replied.has(relay)) ?? relays[0];
}

export interface Handshakes {
  /** Counts the restarts of the handshake. */
  readonly attempt: number;
  /** Set while the direct path gets no replies. */
  readonly outage?: { readonly since: Instant; readonly attemptAt: Instant };
}

const restarts = {
  // A rebooted peer has lost the session and this node's endpoint, and WireGuard notices only after 15 s.
  // Later in an outage, WireGuard's own retries every 5 s are enough.
  reachable: { afterMs: 0, intervalMs: 1_500, untilMs: 30_000 },
  // Each attempt tries the peer's next endpoint, for long enough that the handshakes of both sides overlap.
  outboundOnly: { afterMs: 6_000, intervalMs: 12_000, untilMs: Infinity },
} as const;

/** Returns the state after a probe of the direct path to a peer. */
export function nextHandshakes(
  { attempt, outage }: Handshakes,
  probe: { readonly peer: keyof typeof restarts; readonly hasReplied: boolean },
  now: Instant,
): Handshakes {
  if (probe.hasReplied) return { attempt };
  const { since, attemptAt } = outage ?? { since: now, attemptAt: -Infinity };
  const { afterMs, intervalMs, untilMs } = restarts[probe.peer];
  const isDue = now - since >= afterMs && now - since < untilMs && now - attemptAt >= intervalMs;
  return isDue
    ? { attempt: attempt + 1, outage: { since, attemptAt: now } }
    : { attempt, outage: { since, attemptAt } };
}
