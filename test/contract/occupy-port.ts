/** Binds a host port as another program would, until the returned function is called. */
export async function occupyPort(port: number, protocol: "tcp" | "udp"): Promise<() => Promise<void>> {
  if (protocol === "udp") {
    const socket = await Bun.udpSocket({ hostname: "127.0.0.1", port });
    return async () => socket.close();
  }
  const server = Bun.listen({ hostname: "127.0.0.1", port, socket: { data: () => {} } });
  return async () => server.stop(true);
}
