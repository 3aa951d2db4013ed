/**
 * Port forwarding over WebSocket channels, as the JavaScript and Python clients use it. Each port has one
 * connection, with a data channel and an error channel. The first message of a channel is the port's number.
 */
import { statusOf } from "../responses.ts";
import { StatusError } from "../status-error.ts";
import { afterInput, type MessageSocket } from "./message-socket.ts";
import type { Forwarder } from "./port-forward.ts";

export const channelProtocol = "v4.channel.k8s.io";
const portsMax = 64;

export function portsIn(query: URLSearchParams): readonly number[] {
  const ports = query.getAll("ports").join().split(",").map(Number);
  if (ports.length <= portsMax && ports.every((port) => Number.isInteger(port) && port > 0 && port < 65_536))
    return ports;
  throw new StatusError("BadRequest", `ports must list from 1 to ${portsMax} port numbers`);
}

export async function forwardChannels(
  socket: MessageSocket,
  ports: readonly number[],
  forwarder: Forwarder,
): Promise<void> {
  const send = (channel: number, data: Uint8Array) => socket.send(Buffer.concat([Buffer.of(channel), data]));
  const releases: (() => void)[] = [];
  const sessions = ports.map(async (port, at) => {
    for (const channel of [2 * at, 2 * at + 1]) await send(channel, Buffer.of(port & 255, port >> 8));
    releases.push(forwarder.acquireSlot());
    return forwarder.connect(port);
  });
  void (async () => {
    for await (const message of socket.messages)
      await sessions[(message[0] ?? 1) / 2]?.then((one) => one.write(message.subarray(1))).catch(() => {});
    for (const session of sessions) await session.then((one) => one.closeInput()).catch(() => {});
  })();
  const outputs = sessions.map(async (opened, at) => {
    try {
      const session = await opened;
      session.enableBackpressure?.();
      afterInput(socket, () => session.kill());
      for await (const { data } of session.output) await send(2 * at, data);
    } catch (error) {
      await send(2 * at + 1, Buffer.from(statusOf(error).message ?? ""));
    }
  });
  await Promise.all(outputs);
  for (const release of releases) release();
}
