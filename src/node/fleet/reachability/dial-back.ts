/** The dial-back, in which a node asks other members to open a connection to it. */
import { TransportError, type Address, type PeerAddress, type Transport } from "../../../ports/transport.ts";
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
  /** The names or addresses of members whose release has no relays. */
  readonly behind: Set<string>;
}

/** Asks the first few of `members`. With `until: "connected"`, the first success ends the wait. */
export async function requestDialBack(
  transport: Pick<Transport, "call">,
  members: readonly PeerAddress[],
  addresses: readonly Address[],
  until: "connected" | "all",
): Promise<DialBackResult> {
  const result: DialBackResult = { connected: [], failed: [], behind: new Set() };
  const { name, response } = methods.dialBack;
  const request = encode({ addresses });
  const early = Promise.withResolvers<void>();
  const asked = members.slice(0, askedMax).map(async (member) => {
    try {
      const bytes = await transport.call(member, name, request, { timeoutMs: callTimeoutMs });
      const { outcome, behind } = decodeAs(response, bytes);
      for (const one of behind) result.behind.add(one);
      // The kernel accepts connections even for an overloaded agent, so `accepted` is no failure. A refusal
      // is one: this node is listening, so a firewall or another machine has refused.
      if (outcome === "timeout" || outcome === "refused") result.failed.push(member);
      else if (outcome === "answered" || until === "connected") result.connected.push(member);
      if (until === "connected" && result.connected.length > 0) early.resolve();
    } catch (error) {
      // The handler never throws, so an error response means that the member lacks the method.
      if (error instanceof TransportError && error.info.code === "remote")
        result.behind.add(`the member at ${member.addresses[0]}`);
    }
  });
  await Promise.race([early.promise, Promise.all(asked)]);
  result.failed.sort((a, b) => members.indexOf(a) - members.indexOf(b));
  return result;
}
