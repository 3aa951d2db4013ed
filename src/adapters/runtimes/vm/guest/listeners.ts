/** The ports on which a guest listens, from its tables in /proc/net (proc_net(5)). */
import type { ListeningSocket } from "../../../../ports/container-runtime.ts";
import type { ControlChannel } from "./control-channel.ts";

/** 0A is the state of a listening TCP socket, and 07 that of an unconnected UDP socket. */
const script =
  "grep -m 64 -F -e ':0000 0A ' -e ':0000 07 ' /proc/net/tcp /proc/net/tcp6 /proc/net/udp /proc/net/udp6; :";
const line = /^\/proc\/net\/(tcp|udp)6?: *\d+: ([0-9A-F]{8,32}):([0-9A-F]{4}) /gm;
/** 127.0.0.0/8, also as a mapped address, and ::1. The words of an address are little-endian. */
const loopback = /^((0{16}FFFF0000)?.{6}7F|0{24}01000000)$/;

export async function guestListeners(
  control: ControlChannel,
  timeoutMs?: number,
): Promise<readonly ListeningSocket[]> {
  return [...(await control.run(script, timeoutMs)).matchAll(line)]
    .filter(([, , address = "", port]) => !loopback.test(address) && port !== "0000")
    .map(([, table, address = "", port = ""]) => ({
      port: Number.parseInt(port, 16),
      protocol: table === "tcp" ? "tcp" : "udp",
      families: familiesOf(address),
    }));
}

/** The tables do not show IPV6_V6ONLY, so the IPv6 wildcard counts for both families. */
function familiesOf(address: string): ListeningSocket["families"] {
  if (/^(0{16}FFFF0000)?.{8}$/.test(address)) return ["ipv4"];
  return /^0+$/.test(address) ? ["ipv4", "ipv6"] : ["ipv6"];
}
