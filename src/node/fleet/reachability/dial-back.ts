/** The dial-back, in which a node asks other members to open a connection to it. */
import type { Address, PeerAddress, Transport } from "../../../ports/transport.ts";
import { decodeAs, encode } from "../../../wire/encoding/codec.ts";
import { methods } from "../../../wire/rpc/methods.ts";

const askedMax = 3;
/** Long enough for TCP to retransmit a lost SYN once. */
export const dialBackTimeoutMs = 1_200;
const callTimeoutMs = 3_000;

/** A member that does not respond is in neither list, because its silence says nothing about this node. */
export interface DialBackResult {
  /** The members that connected to this node's machine. */
  readonly connected: PeerAddress[];
  /** The members that responded that they could not connect. */
  readonly failed: PeerAddress[];
}

/** Asks the first few of `members`. With `until: "connected"`, the first success ends the wait. */
export async function requestDialBack(
  transport: Pick<Transport, "call">,
  members: readonly PeerAddress[],
  addresses: readonly Address[],
  until: "connected" | "all",
): Promise<DialBackResult> {
  const result: DialBackResult = { connected: [], failed: [] };
  const { name, response } = methods.dialBack;
  const request = encode({ addresses });
  const early = Promise.withResolvers<void>();
  const asked = members.slice(0, askedMax).map(async (member) => {
    try {
      const bytes = await transport.call(member, name, request, { timeoutMs: callTimeoutMs });
      const { outcome } = decodeAs(response, bytes);
      // The kernel accepts connections even for an overloaded agent, so `accepted` is no failure. A refusal
      // is one: this node is listening, so a firewall or another machine has refused.
      if (outcome === "timeout" || outcome === "refused") result.failed.push(member);
      else if (outcome === "answered" || until === "connected") result.connected.push(member);
      if (until === "connected" && result.connected.length > 0) early.resolve();
    } catch {
      // The member stays out of both lists.
    }
  });
  await Promise.race([early.promise, Promise.all(asked)]);
  result.failed.sort((a, b) => members.indexOf(a) - members.indexOf(b));
  return result;
}
