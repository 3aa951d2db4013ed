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

export type DeclareOptions = DeclaredOrder & {
  readonly createOnly: boolean;
  /** The request fails with `changed` unless the deployment's current spec is still the spec in `basis`. */
  readonly basis?: DeploymentView;
  readonly pins?: readonly Pin[];
};

export function declareHeaders({
  createOnly,
  basis,
  pins,
  ...order
}: DeclareOptions): Record<string, string> {
  return {
    ...writeHeaders(),
    ...pinsHeaders(pins),
    ...(hasOrder(order) ? { "muster-order": JSON.stringify(orderOf(order)) } : {}),
    ...(createOnly ? { "if-none-match": "*" } : {}),
    ...(basis === undefined ? {} : { "if-match": versionTag(basis) }),
  };
}
