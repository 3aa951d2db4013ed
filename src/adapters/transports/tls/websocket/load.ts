/** The lazy import of the WebSocket implementation, which most agents never need. */
import type { ByteStreams } from "../byte-streams.ts";

export async function loadWebSockets(): Promise<ByteStreams> {
  const { WebSocketStreams } = await import("./websocket-streams.ts");
  return new WebSocketStreams(process.env);
}
