/**
 * A server that replies with its name to each TCP connection and each UDP datagram. It runs in containers, so it imports
 * no other file. Usage: `bun server.ts NAME PORT,... [ADDRESS...]`.
 *
 * A UDP socket on all addresses replies from the address that the route selects, which a connected client ignores.
 * A server on a machine with several addresses therefore lists them, and gets an additional socket for each.
 */
import { createSocket } from "node:dgram";

const [name = "", ports = "", ...addresses] = process.argv.slice(2);

for (const port of ports.split(",").map(Number)) {
  Bun.listen({ hostname: "::", port, socket: { open: (socket) => void socket.end(name), data() {} } });
  for (const address of ["::", ...addresses]) {
    const socket = createSocket({ type: address.includes(":") ? "udp6" : "udp4", reuseAddr: true });
    socket.on("message", (_query, client) => socket.send(name, client.port, client.address));
    // Bun reports the ICMP error for a late reply to a client that has exited.
    socket.bind(port, address, () => socket.on("error", () => {}));
  }
}
process.on("SIGTERM", () => process.exit(0));
