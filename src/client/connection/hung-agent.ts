/**
 * Detects a hung agent. An agent that is stopped by a signal, or whose machine is overloaded, accepts
 * connections but never responds.
 */
import { AgentUnresponsive } from "../failures.ts";
import type { AgentConnection } from "./connector.ts";
import { unqueuedFetch } from "../http/unqueued-fetch.ts";

/**
 * Time after which a pending request triggers a liveness probe. The request itself has no timeout, because
 * some requests are slow, such as leaving the fleet.
 */
const probeAfterMsDefault = 5_000;

/**
 * Waits for `response`, and probes the agent's liveness at intervals meanwhile. Rejects with `unreachable` if
 * a probe times out.
 */
export async function unlessHung<T>(
  connection: AgentConnection,
  response: Promise<T>,
  probeAfterMs = probeAfterMsDefault,
): Promise<T> {
  for (;;) {
    const { promise: probeDue, resolve } = Promise.withResolvers<undefined>();
    const timer = setTimeout(() => resolve(undefined), probeAfterMs);
    try {
      const first = await Promise.race([response.then((value) => ({ value })), probeDue]);
      if (first !== undefined) return first.value;
    } finally {
      clearTimeout(timer);
    }
    if (!(await isResponsive(connection, probeAfterMs)))
      throw new AgentUnresponsive({
        code: "unreachable",
        message: `the agent on ${connection.host ?? connection.socketPath} accepts connections but does not respond`,
        next: "check the agent's process, whose id is in muster.pid in the data directory",
      });
  }
}

/** Wraps a stream so that it may be idle for any time, but fails if the agent stops responding to probes. */
export function whileResponsive(
  connection: AgentConnection,
  body: ReadableStream<Uint8Array>,
  probeAfterMs = probeAfterMsDefault,
): ReadableStream<Uint8Array> {
  const reader = body.getReader();
  return new ReadableStream({
    async pull(controller) {
      const piece = await unlessHung(connection, reader.read(), probeAfterMs).catch((error: unknown) => {
        reader.cancel().catch(() => {});
        throw error;
      });
      if (piece.done) controller.close();
      else controller.enqueue(piece.value);
    },
    cancel: (reason) => reader.cancel(reason),
  });
}

/**
 * Liveness probes by socket. Hundreds of idle log streams share one probe, whose result is cached for a fifth
 * of the probe timeout.
 */
const probes = new Map<string, Promise<boolean>>();

function isResponsive(connection: AgentConnection, probeAfterMs: number): Promise<boolean> {
  const { socketPath } = connection;
  const known = probes.get(socketPath);
  if (known !== undefined) return known;
  const probe = respondsToProbe(connection, probeAfterMs);
  probes.set(socketPath, probe);
  void probe.then(() => setTimeout(() => probes.delete(socketPath), probeAfterMs / 5).unref());
  return probe;
}

async function respondsToProbe(
  { socketPath, headers = {} }: AgentConnection,
  probeAfterMs: number,
): Promise<boolean> {
  const signal = AbortSignal.timeout(probeAfterMs);
  try {
    // Bypass Bun's fetch queue. If the probe waited behind hundreds of slow requests, it would time out and
    // report a busy agent as hung.
    await (await unqueuedFetch("http://muster/v1/status", { unix: socketPath, headers, signal })).text();
    return true;
  } catch {
    // Only a timeout means that the agent is hung. If the agent exited, the pending request fails by itself.
    return !signal.aborted;
  }
}
