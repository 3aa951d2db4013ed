/** The errors that several parts of the transport report. */
import { shortId, type NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { TransportError } from "../../../ports/transport.ts";
import type { DialFailure } from "./dial.ts";

export function closedError(): TransportError {
  return new TransportError("the transport is closed, because this agent is shutting down", {
    code: "closed",
  });
}

export function brokenError(peer: NodeId, reason: string): TransportError {
  return new TransportError(`the connection to node ${shortId(peer)} broke: ${reason}`, {
    code: "unreachable",
    peer,
  });
}

export function dialError(peer: NodeId, failure: DialFailure): TransportError {
  switch (failure.kind) {
    case "refused":
      return new TransportError(`node ${shortId(peer)} refused or closed the connection: ${failure.detail}`, {
        code: "refused",
        peer,
      });
    case "stranger":
      return new TransportError(`could not authenticate with node ${shortId(peer)}: ${failure.detail}`, {
        code: "identity",
        peer,
        detail: failure.detail,
        ...omitUndefined({ verdict: failure.verdict }),
      });
    case "unreachable":
      return new TransportError(`node ${shortId(peer)} cannot be reached: ${failure.detail}`, {
        code: "unreachable",
        peer,
      });
  }
}

export function tooLarge(bytes: number, bytesMax: number): TransportError {
  return new TransportError(
    `the payload is too large for one message to another node: ${bytes} bytes (limit: ${bytesMax})`,
    {
      code: "too-large",
      bytes,
      bytesMax,
    },
  );
}
