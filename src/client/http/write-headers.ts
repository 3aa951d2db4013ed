/** The HTTP headers of write requests. */
import type { Pin } from "../../model/images/pin.ts";
import { versionTag } from "../../model/deployment/spec-version.ts";
import { hasOrder, orderOf, type DeclaredOrder } from "../../model/deployment/update-order.ts";
import type { DeploymentView } from "../../model/views.ts";
import { protocolVersions } from "../../model/fleet/protocol.ts";

export const protocolHeaders = { "muster-protocol": String(protocolVersions[1]) };

/** Returns a fresh idempotency key, so that a retried write is applied only once. */
export function writeHeaders(): Record<string, string> {
  return { "idempotency-key": Bun.randomUUIDv7(), ...protocolHeaders };
}

export function pinsHeaders(pins: readonly Pin[] = []): Readonly<Record<string, string>> {
  return pins.length === 0 ? {} : { "muster-pins": JSON.stringify(pins) };
}

export function sharersHeaders(sharers: readonly string[] = []): Readonly<Record<string, string>> {
  return sharers.length === 0 ? {} : { "muster-shares-with": sharers.join() };
}

export type DeclareOptions = DeclaredOrder & {
  readonly createOnly: boolean;
  /** The request fails with `changed` unless the deployment's current spec is still the spec in `basis`. */
  readonly basis?: DeploymentView;
  readonly pins?: readonly Pin[];
  readonly sharers?: readonly string[];
};

export function declareHeaders({
  createOnly,
  basis,
  pins,
  sharers,
  ...order
}: DeclareOptions): Record<string, string> {
  return {
    ...writeHeaders(),
    ...pinsHeaders(pins),
    ...sharersHeaders(sharers),
    ...(hasOrder(order) ? { "muster-order": JSON.stringify(orderOf(order)) } : {}),
    ...(createOnly ? { "if-none-match": "*" } : {}),
    ...(basis === undefined ? {} : { "if-match": versionTag(basis) }),
  };
}
