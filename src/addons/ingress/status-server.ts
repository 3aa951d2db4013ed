/**
 * The TCP server from which `muster ingress` reads an ingress replica's status. The server responds to each
 * newline with the status as one line of JSON.
 *
 * The status is computed on request and never stored, so it is available even while the store has no quorum.
 * Every account of a machine can connect to a replica's address. The server therefore listens on the replica's
 * loopback address, which only the API's port forwarding reaches.
 */
import { createServer, type Socket } from "node:net";
import { statusPort, type IngressControllerStatus } from "../../model/ingress/status.ts";

const readersMax = 256;
/** Idle timeout of a connection. The dashboards poll more often than this. */
const idleMs = 120_000;

/** Starts the server and resolves with its port. The server runs until the signal aborts. */
export async function serveStatus(
  status: () => Promise<IngressControllerStatus>,
  { signal, port = statusPort }: { readonly signal: AbortSignal; readonly port?: number },
): Promise<number> {
  const readers = new Set<Socket>();
  // Concurrent requests share one query to the proxy.
  let inFlight: Promise<string> | undefined;
  const line = (): Promise<string> =>
    (inFlight ??= status()
      .then((one) => `${JSON.stringify(one)}\n`)
      .finally(() => (inFlight = undefined)));
  const server = createServer((socket) => {
    readers.add(socket);
    socket.on("close", () => readers.delete(socket)).on("error", () => socket.destroy());
    socket.setTimeout(idleMs, () => socket.destroy());
    socket.on("data", (data) => {
      if (!data.includes("\n")) return;
      // Pause the socket, so that at most one response is queued for a client that does not read.
      socket.pause();
      line().then(
        (text) => socket.write(text, () => socket.resume()),
        () => socket.destroy(),
      );
    });
  });
  server.maxConnections = readersMax;
  await new Promise<void>((resolve, reject) =>
    server.once("error", reject).listen(port, "127.0.0.1", resolve),
  );
  const end = (): void => {
    server.close();
    for (const socket of readers) socket.destroy();
  };
  const address = server.address();
  if (signal.aborted) end();
  else signal.addEventListener("abort", end, { once: true });
  return typeof address === "object" && address !== null ? address.port : port;
}
