/**
 * Opens a TLS socket over `ByteStreams`. A refusal or an accepted connection proves that the peer's machine
 * is up, so neither is reported if a proxy may have caused it.
 */
import { connect } from "node:net";
import { errorMessage } from "../../../model/error-message.ts";
import type { DialOptions, SocketAttempt } from "./dial.ts";
import type { ByteStreams } from "./byte-streams.ts";
import { startTls } from "./stream-tls.ts";

export async function connectStream(
  streams: ByteStreams,
  { address, tls }: DialOptions,
  attempt: SocketAttempt,
): Promise<void> {
  const { signal, accepted, events } = attempt;
  if (signal.aborted) return;
  const direct = streams.directPort(address);
  if (direct !== undefined && accepted !== undefined) {
    // A stalled agent opens no stream, but its kernel still accepts TCP connections.
    const plain = connect(direct, accepted).on("error", () => undefined);
    signal.addEventListener("abort", () => plain.destroy());
  }
  try {
    const stream = await streams.connect(address, signal);
    const close = (): void => {
      if (direct === undefined)
        attempt.fail("unreachable", "the connection closed before an agent responded");
      events.close();
    };
    attempt.opened(startTls(stream, "client", tls, { ...events, close }));
  } catch (error) {
    const code = error instanceof Error && "code" in error ? error.code : undefined;
    const isRefused = direct !== undefined && (code === "ECONNREFUSED" || code === "ECONNRESET");
    attempt.fail(isRefused ? "refused" : "unreachable", errorMessage(error));
  }
}
