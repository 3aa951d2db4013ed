/** A single attempt to send a change to a node that may be the deployment's leader. */
import type { WriteResponse } from "../../../api/writes.ts";
import type { UserChange } from "../../../core/cohort/log/commands.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { TransportError } from "../../../ports/transport.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import type { Peers } from "../../peers/peers.ts";
import type { LeaderResponse } from "./leader-route.ts";
import { mayBeApplied } from "../../peers/deadlines.ts";

export interface ChangeRequest {
  readonly group: GroupId;
  readonly requestId: string;
  readonly change: UserChange;
  /** The API caller's name, for the deployment's event history. */
  readonly by?: string;
}

export async function requestChange(
  peers: Peers,
  node: NodeId,
  request: ChangeRequest,
  timeoutMs: number,
): Promise<LeaderResponse<Outcome<WriteResponse, Problem>>> {
  try {
    const response = await peers.call(node, methods.change, { ...request, isRelayed: false }, timeoutMs);
    switch (response.kind) {
      case "receipt":
        return { kind: "done", value: ok(response.receipt) };
      case "problem":
        return { kind: "done", value: refused(response.problem) };
      default:
        return redirected(response);
    }
  } catch (error) {
    return failedWrite(error);
  }
}

type Failure = Extract<LeaderResponse<never>, { readonly kind: "failed" }>;
type Redirect = Exclude<LeaderResponse<never>, { readonly kind: "done" | "failed" }>;

export function failedCall(error: unknown): Failure {
  const isTimeout = error instanceof TransportError && error.info.code === "timeout";
  return { kind: "failed", reason: errorMessage(error), isTimeout };
}

export function failedWrite(error: unknown): Failure {
  return { ...failedCall(error), mayBeDone: mayBeApplied(error) };
}

/** Interprets the response to a write from a node that does not lead. */
export function redirected(response: Redirect & { readonly isUnproposed?: true }): Redirect {
  return response.kind === "not-steward"
    ? { ...response, mayBeDone: response.isUnproposed !== true }
    : response;
}

/**
 * Returns the request ID for one attempt. The cohort remembers a refusal by request ID, so each retry needs a
 * new ID. The ID is deterministic, so a repeated request yields the same IDs.
 */
export function attemptId(requestId: string, attempt: number): string {
  return attempt === 1 ? requestId : sha256Hex(`${requestId} ${attempt}`);
}
