/** The conditions for a fleet to have nodes whose only transport is WebSocket. */
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { isWebSocketAddress, webSocketMembersMax } from "../../../model/fleet/websocket-address.ts";

interface FleetFacts {
  /** The number of alive and suspect members. */
  readonly size: number;
  /** Returns the live members that are not outbound-only. */
  readonly reachable: () => readonly Pick<MemberRecord, "name" | "addresses">[];
}

/** Returns the reason why a machine cannot join, if any. */
export function webSocketRefusal(
  { size, reachable }: FleetFacts,
  isWebSocketOnly: boolean,
): string | undefined {
  if (size < webSocketMembersMax) return undefined;
  const limited = isWebSocketOnly
    ? "this machine"
    : reachable().find(({ addresses }) => addresses.every(isWebSocketAddress))?.name;
  if (limited === undefined) return undefined;
  return `${limited} has only the WebSocket transport, which limits the fleet to ${webSocketMembersMax} members; start ${limited} with --transport tls,websocket`;
}
