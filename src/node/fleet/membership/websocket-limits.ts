/** The conditions for a fleet to have nodes whose only transport is WebSocket. */
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { webSocketSince } from "../../../model/fleet/protocol.ts";
import { isWebSocketAddress, webSocketMembersMax } from "../../../model/fleet/websocket-address.ts";
import type { NodeId } from "../../../model/ids.ts";
import { membersBehind } from "./fleet-state.ts";

/** Returns the reason why a machine cannot join the fleet of `members`, if any. */
export function webSocketRefusal(
  members: readonly MemberRecord[],
  joining: { readonly id: NodeId; readonly isWebSocketOnly: boolean },
): string | undefined {
  const others = members.filter(({ id }) => id !== joining.id);
  const behind = joining.isWebSocketOnly ? membersBehind(others, webSocketSince) : [];
  if (behind.length > 0)
    return `the WebSocket transport needs a newer release on ${behind.join(", ")}; upgrade first`;
  const present = others.filter(({ status }) => status === "alive" || status === "suspect");
  if (present.length < webSocketMembersMax) return undefined;
  const limited = joining.isWebSocketOnly
    ? "this machine"
    : present.find(({ addresses, meta }) => meta.relays === undefined && addresses.every(isWebSocketAddress))
        ?.name;
  if (limited === undefined) return undefined;
  return `${limited} has only the WebSocket transport, which limits the fleet to ${webSocketMembersMax} members; start ${limited} with --transport tls,websocket`;
}
