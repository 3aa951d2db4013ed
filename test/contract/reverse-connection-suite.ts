/** Contract tests for `Transport.listenThrough`. */
import { afterEach, describe, expect, test } from "bun:test";
import type { PeerAddress, ReverseConnection } from "../../src/ports/transport.ts";
import { waitFor } from "../wait-for.ts";
import { longTimeout } from "./long-timeout.ts";
import { codeOf, recorder, type SuiteNode, type TransportHarness } from "./transport-suite.ts";

const empty = new Uint8Array();
const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);

function listen(
  node: SuiteNode,
  relay: PeerAddress,
  options: { readonly timeoutMs: number } = longTimeout,
): Promise<ReverseConnection> {
  return node.transport.listenThrough(relay, options);
}

export function reverseConnectionSuite(name: string, createHarness: () => Promise<TransportHarness>): void {
  describe(`reverse connections of the ${name}`, () => {
    const harnesses: TransportHarness[] = [];
    afterEach(async () => {
      for (const harness of harnesses.splice(0)) await harness.close();
    });
    const setUp = async () => {
      const harness = await createHarness();
      harnesses.push(harness);
      const record = recorder();
      const relay = await harness.node(recorder().handlers);
      const node = await harness.node(record.handlers);
      const byId: PeerAddress = { id: node.peer.id, addresses: [] };
      const call = (method: string): Promise<Uint8Array> =>
        relay.transport.call(byId, method, empty, longTimeout);
      return { harness, relay, node, byId, call, ...record };
    };

    test("the relay sends posts, calls and streams to the node by its ID", async () => {
      const { relay, node, byId, call, posts } = await setUp();
      await listen(node, relay.peer);
      const numbers = Array.from({ length: 100 }, (_, i) => i);
      for (const i of numbers) relay.transport.post(byId, "raft", new Uint8Array([i]));
      await waitFor("all posts arrive", () => posts.length === numbers.length);
      expect(posts.map(({ payload }) => payload[0])).toEqual(numbers);
      expect(text(await call("who"))).toBe(relay.peer.id);
      expect(await codeOf(call("fail"))).toBe("remote");
      const stream = await relay.transport.open(byId, "echo", new Uint8Array(1), longTimeout);
      await stream.write(new Uint8Array(200_000));
      await stream.finish();
      expect((await Array.fromAsync(stream.incoming)).map(({ length }) => length)).toEqual([1, 200_000, 3]);
      expect(await relay.transport.probe(byId, longTimeout)).toBe("answered");
      expect(text(await node.transport.call(relay.peer, "who", empty, longTimeout))).toBe(node.peer.id);
    });

    test("a call fails at once if the node has only an ordinary connection to the relay", async () => {
      const { relay, node, byId, call } = await setUp();
      await node.transport.call(relay.peer, "who", empty, longTimeout);
      expect(await codeOf(call("who"))).toBe("unreachable");
      expect(await relay.transport.probe(byId, { timeoutMs: 50 })).toBe("timeout");
    });

    test("the probe of a stopped agent is refused until the agent connects again", async () => {
      const { relay, node, byId, call, handlers } = await setUp();
      const connection = await listen(node, relay.peer);
      const hanging = codeOf(call("hang"));
      await call("who");
      await node.transport.close();
      await connection.closed;
      expect(await hanging).toBe("unreachable");
      expect(await relay.transport.probe(byId, longTimeout)).toBe("refused");
      await listen(await node.restart(handlers), relay.peer);
      expect(await relay.transport.probe(byId, longTimeout)).toBe("answered");
    });

    test("the relay uses the newest connection, until the node closes that connection", async () => {
      const { relay, node, call } = await setUp();
      const older = await listen(node, relay.peer);
      const newer = await listen(node, relay.peer);
      older.close();
      await older.closed;
      expect(await codeOf(call("who"))).toBe("ok");
      newer.close();
      await newer.closed;
      expect(await codeOf(call("who"))).toMatch(/unreachable|refused/);
    });

    test("a relay that stops ends the connection and its own pending calls", async () => {
      const { relay, node, call } = await setUp();
      const connection = await listen(node, relay.peer);
      const hanging = codeOf(call("hang"));
      await relay.transport.close();
      await connection.closed;
      expect(await hanging).toBe("closed");
    });

    test("listenThrough rejects if the relay is stopped, silent or another node", async () => {
      const { harness, relay, node } = await setUp();
      const at = (...addresses: readonly string[]): PeerAddress => ({ id: relay.peer.id, addresses });
      const other = await harness.node(recorder().handlers);
      expect(await codeOf(listen(node, at(await harness.refusingAddress())))).toBe("refused");
      expect(await codeOf(listen(node, at(await harness.silentAddress()), { timeoutMs: 100 }))).toMatch(
        /timeout|unreachable/,
      );
      expect(await codeOf(listen(node, at(...other.peer.addresses)))).toBe("identity");
      await node.transport.close();
      expect(await codeOf(listen(node, relay.peer))).toBe("closed");
    });
  });
}
