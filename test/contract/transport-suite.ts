/** Contract tests for every transport. Each adapter's harness creates, kills and restarts nodes. */
import { afterEach, describe, expect, test } from "bun:test";
import {
  TransportError,
  datagramBytesMax,
  frameBytesMax,
  type Duplex,
  type PeerAddress,
  type ProbeOutcome,
  type Transport,
  type TransportHandlers,
} from "../../src/ports/transport.ts";
import { waitFor } from "../wait-for.ts";
import { longTimeout } from "./long-timeout.ts";

export interface SuiteNode {
  readonly transport: Transport;
  readonly peer: PeerAddress;
  /** Restarts the node at the same address. The previous instance must be closed. */
  restart(handlers: TransportHandlers): Promise<SuiteNode>;
}

export interface TransportHarness {
  /** Starts a node with its own identity. `fleet` selects the fleet that it belongs to. */
  node(handlers: TransportHandlers, fleet?: "foreign"): Promise<SuiteNode>;
  /** Returns the address of a reachable machine without an agent. */
  refusingAddress(): Promise<string>;
  /** Returns an address that never responds. */
  silentAddress(): Promise<string>;
  close(): Promise<void>;
}

const deaf: TransportHandlers = {
  datagram: () => undefined,
  post: () => undefined,
  call: async () => new Uint8Array(),
  open: (_, __, ___, stream) => stream.abort(),
};

const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
const bytesOf = (content: string): Uint8Array => new TextEncoder().encode(content);

export async function codeOf(promise: Promise<unknown>): Promise<string> {
  try {
    await promise;
    return "ok";
  } catch (error) {
    return error instanceof TransportError ? error.info.code : `not a TransportError: ${String(error)}`;
  }
}

/** Returns the outcome of a probe that has outlasted its handshake. Until the handshake ends, the outcome is "accepted". */
export function probeStranger(transport: Transport, peer: PeerAddress): Promise<ProbeOutcome> {
  return waitFor("a probe outlasts its handshake", async () => {
    const outcome = await transport.probe(peer, { timeoutMs: 300 });
    return outcome !== "accepted" && outcome;
  });
}

/** Returns handlers that echo streams and calls, and record everything else. */
export function recorder() {
  const datagrams: { from: string; payload: string }[] = [];
  const posts: { from: string; channel: string; payload: Uint8Array }[] = [];
  const handlers: TransportHandlers = {
    datagram: (from, payload) => datagrams.push({ from, payload: text(payload) }),
    post: (from, channel, payload) => posts.push({ from, channel, payload }),
    call: async (from, method, payload) => {
      if (method === "fail") throw new Error("no such thing");
      if (method === "hang") return new Promise<Uint8Array>(() => undefined);
      if (method === "who") return bytesOf(from);
      return payload;
    },
    open: (_, method, header, stream) => void echo(method, header, stream),
  };
  return { handlers, datagrams, posts };
}

async function echo(method: string, header: Uint8Array, stream: Duplex): Promise<void> {
  try {
    if (method === "abort") return stream.abort();
    if (method === "stall") return;
    await stream.write(header);
    for await (const chunk of stream.incoming) await stream.write(chunk);
    await stream.write(bytesOf("end"));
    await stream.finish();
  } catch {
    stream.abort();
  }
}

export function transportSuite(name: string, createHarness: () => Promise<TransportHarness>): void {
  describe(name, () => {
    const harnesses: TransportHarness[] = [];
    afterEach(async () => {
      for (const harness of harnesses.splice(0)) await harness.close();
    });
    const setUp = async () => {
      const harness = await createHarness();
      harnesses.push(harness);
      const record = recorder();
      const a = await harness.node(deaf);
      const b = await harness.node(record.handlers);
      return { harness, a, b, ...record };
    };

    test("datagrams arrive, with an address that reaches the sender; oversized ones are refused", async () => {
      const { harness, b, datagrams } = await setUp();
      const answers: string[] = [];
      const c = await harness.node({ ...deaf, datagram: (_, payload) => answers.push(text(payload)) });
      const to = b.peer.addresses[0] ?? "";
      c.transport.datagram(to, bytesOf("hello"));
      c.transport.datagram(to, new Uint8Array(datagramBytesMax));
      await waitFor("two datagrams arrive", () => datagrams.length === 2);
      expect(datagrams[0]?.payload).toBe("hello");
      b.transport.datagram(datagrams[0]?.from ?? "", bytesOf("back"));
      await waitFor("the reply arrives", () => answers.length === 1);
      expect(() => c.transport.datagram(to, new Uint8Array(datagramBytesMax + 1))).toThrow(TransportError);
      c.transport.datagram(await harness.silentAddress(), bytesOf("lost"));
      c.transport.datagram(await harness.refusingAddress(), bytesOf("lost"));
      c.transport.datagram(to, bytesOf("after"));
      await waitFor("the third datagram arrives", () => datagrams.length === 3);
    });

    test("posts arrive in order, each once, from the node that sent them, whatever their size", async () => {
      const { a, b, posts } = await setUp();
      for (let i = 0; i < 500; i++)
        a.transport.post(
          b.peer,
          "raft",
          new Uint8Array([i >> 8, i & 255, ...(i % 50 === 0 ? new Uint8Array(100_000) : [])]),
        );
      await waitFor("all posts arrive", () => posts.length === 500);
      expect(posts.map(({ payload }) => (payload[0] ?? 0) * 256 + (payload[1] ?? 0))).toEqual(
        Array.from({ length: 500 }, (_, i) => i),
      );
      expect(new Set(posts.map((post) => `${post.from} ${post.channel}`))).toEqual(
        new Set([`${a.peer.id} raft`]),
      );
    });

    test("concurrent calls get their responses, and the handler sees the caller's ID", async () => {
      const { a, b } = await setUp();
      expect(text(await a.transport.call(b.peer, "who", new Uint8Array(), longTimeout))).toBe(a.peer.id);
      const answers = await Promise.all(
        Array.from({ length: 300 }, (_, i) =>
          a.transport.call(b.peer, "echo", bytesOf(`call ${i}`), longTimeout),
        ),
      );
      expect(answers.map(text)).toEqual(Array.from({ length: 300 }, (_, i) => `call ${i}`));
    });

    test("two nodes can dial each other simultaneously", async () => {
      const { harness } = await setUp();
      const nodes = await Promise.all([harness.node(recorder().handlers), harness.node(recorder().handlers)]);
      const [x, y] = nodes;
      const both = await Promise.all([
        x.transport.call(y.peer, "who", new Uint8Array(), longTimeout),
        y.transport.call(x.peer, "who", new Uint8Array(), longTimeout),
      ]);
      expect(both.map(text)).toEqual([x.peer.id, y.peer.id]);
    });

    test("an 8 MB payload round-trips, and a payload over the limit is rejected", async () => {
      const { a, b } = await setUp();
      const period = Uint8Array.from({ length: 251 }, (_, i) => i);
      const big = Buffer.alloc(8 * 1024 * 1024, period);
      const answer = await a.transport.call(b.peer, "echo", big, longTimeout);
      expect(Buffer.compare(answer, big)).toBe(0);
      const over = new Uint8Array(frameBytesMax + 1);
      expect(await codeOf(a.transport.call(b.peer, "echo", over, longTimeout))).toBe("too-large");
      expect(await codeOf(a.transport.open(b.peer, "echo", over, longTimeout))).toBe("too-large");
      expect(() => a.transport.post(b.peer, "raft", over)).toThrow(TransportError);
    });

    test("a remote error is returned with its message", async () => {
      const { a, b } = await setUp();
      const failing = a.transport.call(b.peer, "fail", new Uint8Array(), longTimeout);
      expect(await codeOf(failing)).toBe("remote");
      await failing.catch((error: unknown) => expect(String(error)).toContain("no such thing"));
    });

    test("a call without a response times out and does not affect other calls", async () => {
      const { a, b } = await setUp();
      const began = performance.now();
      const hanging = codeOf(a.transport.call(b.peer, "hang", new Uint8Array(), { timeoutMs: 150 }));
      // Timers fire in order, also on a busy machine. The transport may extend a timeout once, so these are two timers.
      const later = Bun.sleep(700).then(() => Bun.sleep(800));
      expect(text(await a.transport.call(b.peer, "echo", bytesOf("x"), longTimeout))).toBe("x");
      expect(await Promise.race([hanging, later])).toBe("timeout");
      expect(performance.now() - began).toBeGreaterThan(145);
    });

    test("a closed port fails immediately, and an unresponsive address times out", async () => {
      const { harness, a, b } = await setUp();
      const refusing = { id: b.peer.id, addresses: [await harness.refusingAddress()] };
      const silent = { id: b.peer.id, addresses: [await harness.silentAddress()] };
      expect(await codeOf(a.transport.call(refusing, "echo", new Uint8Array(), longTimeout))).toBe("refused");
      expect(await codeOf(a.transport.open(refusing, "echo", new Uint8Array(), longTimeout))).toBe("refused");
      expect(["timeout", "unreachable"]).toContain(
        await codeOf(a.transport.call(silent, "echo", new Uint8Array(), { timeoutMs: 300 })),
      );
      expect(
        await codeOf(
          a.transport.call({ id: b.peer.id, addresses: [] }, "echo", new Uint8Array(), { timeoutMs: 300 }),
        ),
      ).toMatch(/timeout|unreachable/);
    });

    test("a call succeeds when dead addresses precede a working address", async () => {
      const { harness, a, b } = await setUp();
      const to = {
        id: b.peer.id,
        addresses: [await harness.refusingAddress(), await harness.silentAddress(), ...b.peer.addresses],
      };
      expect(text(await a.transport.call(to, "echo", bytesOf("x"), longTimeout))).toBe("x");
    });

    test("a node cannot receive messages addressed to another node", async () => {
      const { harness, a, b, posts } = await setUp();
      const c = await harness.node(deaf);
      const wrong = { id: c.peer.id, addresses: b.peer.addresses };
      expect(await codeOf(a.transport.call(wrong, "echo", new Uint8Array(), longTimeout))).toBe("identity");
      expect(await probeStranger(a.transport, wrong)).toBe("timeout");
      a.transport.post(wrong, "raft", bytesOf("for c"));
      a.transport.post(b.peer, "raft", bytesOf("for b"));
      await waitFor("a post arrives", () => posts.length > 0);
      expect(posts.map(({ payload }) => text(payload))).toEqual(["for b"]);
    });

    test("a probe distinguishes a response, a refused connection and a timeout", async () => {
      const { harness, a, b } = await setUp();
      const at = (address: string): PeerAddress => ({ id: b.peer.id, addresses: [address] });
      expect(await a.transport.probe(b.peer, longTimeout)).toBe("answered");
      expect(await a.transport.probe(at(await harness.refusingAddress()), longTimeout)).toBe("refused");
      // A machine whose agent is suspended accepts the connection. A machine without power does not.
      const silence = await a.transport.probe(at(await harness.silentAddress()), { timeoutMs: 200 });
      expect(["accepted", "timeout"]).toContain(silence);
      await b.transport.close();
      expect(await a.transport.probe(b.peer, longTimeout)).toBe("refused");
    });

    test("whoIsAt identifies the member at an address", async () => {
      const { harness, a, b } = await setUp();
      const at = async (address = ""): Promise<string | undefined> =>
        a.transport.whoIsAt(address, longTimeout);
      expect(await at(b.peer.addresses[0])).toBe(b.peer.id);
      expect(await at(await harness.refusingAddress())).toBeUndefined();
      const silent = await harness.silentAddress();
      expect(await a.transport.whoIsAt(silent, { timeoutMs: 200 })).toBeUndefined();
    });

    test("a stream carries 50 MB in both directions, keeps chunk boundaries and supports half-close", async () => {
      const { a, b } = await setUp();
      const stream = await a.transport.open(b.peer, "echo", bytesOf("header"), longTimeout);
      const chunks = 400;
      const size = 128 * 1024;
      const writing = (async () => {
        for (let i = 0; i < chunks; i++) await stream.write(new Uint8Array(size).fill(i & 255));
        await stream.finish();
      })();
      let count = 0;
      let bytes = 0;
      let last = "";
      for await (const chunk of stream.incoming) {
        if (count === 0) expect(text(chunk)).toBe("header");
        else if (count <= chunks) {
          expect([chunk.byteLength, chunk[0], chunk.at(-1)]).toEqual([
            size,
            (count - 1) & 255,
            (count - 1) & 255,
          ]);
          bytes += chunk.byteLength;
        } else last = text(chunk);
        count += 1;
      }
      await writing;
      expect({ count, bytes, last }).toEqual({ count: chunks + 2, bytes: chunks * size, last: "end" });
    });

    test("a stalled reader applies backpressure to the writer without blocking calls", async () => {
      const { a, b } = await setUp();
      const stream = await a.transport.open(b.peer, "stall", new Uint8Array(), longTimeout);
      let written = 0;
      const writing = (async () => {
        for (;;) {
          await stream.write(new Uint8Array(64 * 1024));
          written += 64 * 1024;
        }
      })();
      const broken = codeOf(writing);
      await waitFor("the stream has accepted 512 KiB", () => written >= 512 * 1024);
      expect(text(await a.transport.call(b.peer, "echo", bytesOf("x"), longTimeout))).toBe("x");
      const before = written;
      for (let i = 0; i < 20; i++) await a.transport.call(b.peer, "echo", bytesOf("x"), longTimeout);
      expect(written).toBe(before);
      expect(written).toBeLessThanOrEqual(4 * 1024 * 1024);
      stream.abort();
      stream.abort();
      expect(await broken).toBe("closed");
    });

    test("writes not awaited keep their order, and an abort reaches the other end", async () => {
      const { a, b } = await setUp();
      const stream = await a.transport.open(b.peer, "echo", bytesOf("h"), longTimeout);
      void stream.write(bytesOf("1"));
      void stream.write(bytesOf("2"));
      void stream.write(new Uint8Array());
      void stream.write(bytesOf("3"));
      void stream.finish();
      const got: string[] = [];
      for await (const chunk of stream.incoming) got.push(text(chunk));
      expect(got).toEqual(["h", "1", "2", "", "3", "end"]);
      const aborted = await a.transport.open(b.peer, "abort", new Uint8Array(), longTimeout);
      expect(await codeOf(aborted.incoming[Symbol.asyncIterator]().next())).toBe("closed");
      expect(await codeOf(aborted.write(bytesOf("x")))).toBe("closed");
    });

    test("a peer that restarts at its address is reached again, by calls and by posts", async () => {
      const { a, b, handlers, posts } = await setUp();
      expect(text(await a.transport.call(b.peer, "echo", bytesOf("1"), longTimeout))).toBe("1");
      const stream = await a.transport.open(b.peer, "stall", new Uint8Array(), longTimeout);
      const hanging = codeOf(a.transport.call(b.peer, "hang", new Uint8Array(), longTimeout));
      await b.transport.close();
      expect(await hanging).toBe("unreachable");
      expect(await codeOf(stream.incoming[Symbol.asyncIterator]().next())).toBe("unreachable");
      expect(await codeOf(a.transport.call(b.peer, "echo", bytesOf("2"), longTimeout))).toBe("refused");
      a.transport.post(b.peer, "raft", bytesOf("lost"));
      const again = await b.restart(handlers);
      expect(text(await a.transport.call(again.peer, "echo", bytesOf("3"), longTimeout))).toBe("3");
      a.transport.post(again.peer, "raft", bytesOf("there"));
      await waitFor("a post arrives", () => posts.length > 0);
      expect(posts.map(({ payload }) => text(payload))).toEqual(["there"]);
    });

    test("close fails all pending operations and is idempotent", async () => {
      const { a, b } = await setUp();
      const stream = await a.transport.open(b.peer, "stall", new Uint8Array(), longTimeout);
      const waiting = [
        codeOf(a.transport.call(b.peer, "hang", new Uint8Array(), longTimeout)),
        codeOf(stream.incoming[Symbol.asyncIterator]().next()),
      ];
      await a.transport.close();
      await a.transport.close();
      expect(await Promise.all(waiting)).toEqual(["closed", "closed"]);
      expect(await codeOf(a.transport.call(b.peer, "echo", new Uint8Array(), longTimeout))).toBe("closed");
      a.transport.post(b.peer, "raft", bytesOf("x"));
      a.transport.datagram(b.peer.addresses[0] ?? "", bytesOf("x"));
    });
  });
}
