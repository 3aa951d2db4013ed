/**
 * The feeder's side of `muster entrance`: each newline that comes is answered with the status, as one line of JSON.
 * Nothing is stored, so it costs nothing while nobody asks, and it works while the store has no majority.
 * The deployment is `private`, so only its own replicas and the API's `forward` reach the port.
 */
import { createServer, type Socket } from "node:net";
import { statusPort, type FeederStatus } from "../../model/entrance/status.ts";

const readersMax = 256;
/** A view asks more often than this. */
const idleMs = 120_000;

/** Resolves with the port once it listens, and listens until the signal aborts. */
export async function serveStatus(
  status: () => Promise<FeederStatus>,
  { signal, port = statusPort }: { readonly signal: AbortSignal; readonly port?: number },
): Promise<number> {
  const readers = new Set<Socket>();
  // Readers that ask at the same time share one question to the proxy.
  let underWay: Promise<string> | undefined;
  const line = (): Promise<string> =>
    (underWay ??= status()
      .then((one) => `${JSON.stringify(one)}\n`)
      .finally(() => (underWay = undefined)));
  const server = createServer((socket) => {
    readers.add(socket);
    socket.on("close", () => readers.delete(socket)).on("error", () => socket.destroy());
    socket.setTimeout(idleMs, () => socket.destroy());
    socket.on("data", (data) => {
      if (!data.includes("\n")) return;
      // A reader that does not read has one answer waiting at most.
      socket.pause();
      line().then(
        (text) => socket.write(text, () => socket.resume()),
        () => socket.destroy(),
      );
    });
  });
  server.maxConnections = readersMax;
  await new Promise<void>((resolve, reject) => server.once("error", reject).listen(port, resolve));
  const end = (): void => {
    server.close();
    for (const socket of readers) socket.destroy();
  };
  const address = server.address();
  if (signal.aborted) end();
  else signal.addEventListener("abort", end, { once: true });
  return typeof address === "object" && address !== null ? address.port : port;
}
