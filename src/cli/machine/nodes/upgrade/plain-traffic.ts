/** The check that no replica traffic of an upgraded fleet stays unencrypted without an operator's consent. */
import { CommandFailure } from "../../../../client/failures.ts";
import { listed } from "../../../../format/connectivity.ts";
import { encryptionOffReason } from "../../../../model/network/encryption.ts";
import type { NetworkView } from "../../../../model/network/network-views.ts";
import { manualCommand } from "../../../../model/problems/advice-text.ts";

/** `older` has the IDs of the nodes that are older than `encryptionProtocol`. An upgraded node reports its plain paths as a warning. */
export function refusePlainTraffic({ nodes }: Pick<NetworkView, "nodes">, older: ReadonlySet<string>): void {
  // A path through NAT is never plain.
  const direct = nodes.filter(({ block, paths }) => block !== undefined && paths === undefined);
  const places = direct.flatMap(({ node, nodeName, plain = [] }) => {
    const [first] = plain;
    if (first === undefined || first.reason === encryptionOffReason || !older.has(node)) return [];
    const peers = first.peer === undefined ? "" : `to ${listed(plain.flatMap(({ peer }) => peer ?? []))}: `;
    return { path: nodeName, message: peers + first.reason };
  });
  if (direct.length < 2 || places.length === 0) return;
  throw new CommandFailure({
    code: "conflict",
    message:
      "replica traffic between machines is not encrypted, which this release requires; nothing was changed",
    places,
    next: `install WireGuard as in "Encrypt an upgraded fleet" of ${manualCommand("reference/network-requirements")}; or, on a trusted network, restart these agents with --encryption off`,
  });
}
