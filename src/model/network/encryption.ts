/** Whether a node allows unencrypted replica traffic, and how the node gossips that. */
import type { MemberMeta } from "../fleet/member.ts";

/** The first protocol version whose nodes require encryption by default. */
export const encryptionProtocol = 7;

/**
 * `on` requires WireGuard. `off` allows plain VXLAN. `inherited` is a member that joined before `encryptionProtocol`, upgraded or not, which
 * allows plain VXLAN on a path until that path is first encrypted.
 */
export type EncryptionMode = "on" | "off" | "inherited";

/** The mode uses spare bits of `runtimeBits`, because an older node would drop a new field from the records that it relays. */
export const encryptionBits = { on: 1 << 13, off: 1 << 14, inherited: 0 } as const;

export function encryptionModeOf({
  runtimeBits = encryptionBits.on,
  protocolVersions,
}: MemberMeta): EncryptionMode {
  if (protocolVersions[1] < encryptionProtocol) return "inherited";
  if ((runtimeBits & encryptionBits.on) !== 0) return "on";
  return (runtimeBits & encryptionBits.off) === 0 ? "inherited" : "off";
}

/** The reason that a node reports for its plain paths. `node upgrade` also reads it from older agents. */
export const encryptionOffReason = "the agent runs with --encryption off";

/** Returns both remedies for a machine without WireGuard. */
export function wireguardRemedies(machine: string): string {
  return `install wireguard-tools on ${machine}, and wireguard-go if its kernel lacks WireGuard; or, on a trusted network, start the agents of both machines with --encryption off`;
}
