/** Execution of a leader's RPCs to other nodes. The responses are fed back to the leader's group. */
import { asCause } from "../../model/causes/cause.ts";
import { TransportError } from "../../ports/transport.ts";
import type { Logger } from "../../ports/logger.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { PendingCall, CohortMember } from "./cohort-member.ts";
import type { Peers } from "../peers/peers.ts";
import { ackTimeoutMs } from "../../model/watch/route.ts";
import { replicasMax } from "../../model/deployment/spec.ts";

export interface PendingCallPorts {
  readonly peers: Peers;
  readonly logger: Logger;
  /**
   * Resolves once all live nodes route new connections according to the group's current state, or after the
   * timeout.
   */
  readonly settled: (member: CohortMember, timeoutMs: number) => Promise<void>;
}

const callTimeoutMs = 1_000;
/**
 * How long to wait for all nodes to stop routing to a replica before it is stopped. A deployment with
 * `programs` uses `ackTimeoutMs` instead.
 */
const settledTimeoutMs = 2_000;
/** Longer than `callTimeoutMs`, because the receiver of an award writes to its promise table on disk. */
const awardTimeoutMs = 5_000;
/**
 * Timeout for fetching resource usage. It is long, because a busy node responds slowly. It is still shorter
 * than the polling interval, so that a late response is never counted for the next poll.
 */
const loadTimeoutMs = 5_000;

/**
 * Executes one RPC, and never rejects. A failed request for offers is reported to the group as a refusal. The
 * group retries all other calls.
 */
export async function runPendingCall(
  ports: PendingCallPorts,
  member: CohortMember,
  pendingCall: PendingCall,
): Promise<void> {
  try {
    await execute(ports, member, pendingCall);
  } catch (error) {
    ports.logger.debug("call to a peer failed", {
      errand: pendingCall.kind,
      to: pendingCall.to,
      error: String(error),
    });
    if (pendingCall.kind !== "call") return;
    const detail = asCause(error instanceof TransportError ? error.message : String(error));
    member.feed({
      kind: "call-answer",
      callId: pendingCall.callId,
      node: pendingCall.to,
      response: { kind: "refusal", refusal: { node: pendingCall.to, reason: "unreachable", detail } },
    });
  }
}

async function execute(
  { peers, settled }: PendingCallPorts,
  member: CohortMember,
  pendingCall: PendingCall,
): Promise<void> {
  const { to: node } = pendingCall;
  switch (pendingCall.kind) {
    case "call": {
      const response = await peers.call(node, methods.call, pendingCall.request, callTimeoutMs);
      member.feed({ kind: "call-answer", callId: pendingCall.callId, node, response });
      return;
    }
    case "prepare": {
      const { kind: _kind, to: _to, templateHash, ...request } = pendingCall;
      const response = await peers.call(node, methods.prepare, request, callTimeoutMs);
      member.feed({ kind: "prepare-answer", node, replaces: pendingCall.replaces, templateHash, response });
      return;
    }
    case "keep-images": {
      const { kind: _kind, to: _to, request, ...terms } = pendingCall;
      const response = await peers.call(node, methods.keepImages, terms, loadTimeoutMs);
      member.feed({ kind: "standby-answer", node, request, response });
      return;
    }
    case "release-images":
      await peers.call(node, methods.releaseImages, { deployment: pendingCall.deployment }, callTimeoutMs);
      return;
    case "award": {
      const { kind: _kind, to: _to, ...award } = pendingCall;
      const results = await peers.call(node, methods.award, award, awardTimeoutMs);
      member.feed({ kind: "award-answer", node, results });
      return;
    }
    case "release": {
      const { cohort, promises, reason } = pendingCall;
      await settled(member, member.state?.spec.programs === undefined ? settledTimeoutMs : ackTimeoutMs);
      const response = await peers.call(node, methods.release, { cohort, promises, reason }, callTimeoutMs);
      member.feed({ kind: "release-answer", node, ...response });
      return;
    }
    case "ask-load": {
      const { namespace, name, steps } = pendingCall;
      const request = { namespaces: [namespace], name, steps, containersMax: replicasMax };
      const { containers } = await peers.call(node, methods.pastUsage, request, loadTimeoutMs);
      member.feed({ kind: "load-answer", node, containers });
      return;
    }
    case "inquire": {
      const { kind: _kind, to: _to, inquiry: _inquiry, ...request } = pendingCall;
      const { reports, isPartial } = await peers.call(node, methods.inquire, request, callTimeoutMs);
      // A partial response may omit promises that the node has, so it does not complete the leader's query
      // for the node's promises.
      member.feed({
        kind: "report",
        node,
        reports,
        ...(isPartial === true ? {} : { inquiry: pendingCall.inquiry }),
      });
      return;
    }
    case "ask-clock": {
      const { wallMs } = await peers.call(node, methods.clock, {}, callTimeoutMs);
      member.feed({ kind: "clock-answer", request: pendingCall.request, node, wallMs });
      return;
    }
    case "ask-rival": {
      const { group, request } = pendingCall;
      const { hasRival = false } = await peers.call(node, methods.clock, { group }, callTimeoutMs);
      member.feed({ kind: "rival-answer", request, node, hasRival });
      return;
    }
    case "ack-report": {
      const { cohort, acked, unknown } = pendingCall;
      await peers.call(node, methods.acknowledge, { cohort, acked, unknown }, callTimeoutMs);
      return;
    }
  }
}
