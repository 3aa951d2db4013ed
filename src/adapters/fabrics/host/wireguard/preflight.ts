/** Preflight check for WireGuard support, for a join and for the lab. */
import { linkAttribute, linkHeader, linkInfo } from "../kernel/links.ts";
import {
  netlinkFamily,
  netlinkFlag,
  netlinkType,
  attribute,
  NetlinkSocket,
} from "../../../../linux/network/netlink.ts";
import { openNetworkCalls } from "../../../../linux/network/network-syscalls.ts";
import { cString } from "../../../../linux/libc.ts";

const triedLink = `mstw-try${process.pid}`;

/** Returns a human-readable description of the missing requirement, or undefined if there is none. */
export function wireguardProblem(): string | undefined {
  if (Bun.which("wg") === null) return "the program wg is not installed";
  if (Bun.which("wireguard-go") !== null || hasKernelWireguard()) return undefined;
  return "the kernel has no WireGuard, and the program wireguard-go is not installed";
}

/**
 * Creates and deletes a test device, because the kernel loads the module only when the first device is
 * requested.
 */
export function hasKernelWireguard(): boolean {
  const libc = openNetworkCalls();
  const socket = new NetlinkSocket(libc, netlinkFamily.route);
  const name = attribute(linkAttribute.name, cString(triedLink));
  const kind = attribute(linkAttribute.info, attribute(linkInfo.kind, Buffer.from("wireguard")));
  try {
    socket.change("try WireGuard", netlinkType.newLink, netlinkFlag.create, linkHeader(), name, kind);
    socket.change("delete the WireGuard test link", netlinkType.deleteLink, 0, linkHeader(), name);
    return true;
  } catch {
    return false;
  } finally {
    socket.close();
    libc.close();
  }
}
