import { StreamEnd, type StreamSignal } from "../../src/adapters/transports/stream-end.ts";

/** Returns both ends of one stream, with the flow control that every transport uses. */
export function streamPair(): readonly [StreamEnd, StreamEnd] {
  const towards = (other: () => StreamEnd): StreamEnd =>
    new StreamEnd({
      send: (signal: StreamSignal) => setImmediate(() => other().receive(signal)),
      ended: () => {},
    });
  const near: StreamEnd = towards(() => far);
  const far: StreamEnd = towards(() => near);
  return [near, far];
}
