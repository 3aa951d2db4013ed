/** Contract tests for every name server. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { decode, encode } from "dns-packet";
import type { NameQuestion, NameReply, NameServer } from "../../src/ports/name-server.ts";
import { longTimeoutMs } from "./long-timeout.ts";

export interface NameServerHarness {
  readonly server: NameServer;
  /** Opens the name server as a restarted agent would. */
  reopen(): NameServer;
  /** Sends a query as a replica would. Returns undefined on timeout. */
  query(packet: Uint8Array, isStream: boolean, patienceMs: number): Promise<Uint8Array | undefined>;
  /** The replica's address. */
  readonly address: string;
  dispose(): Promise<void>;
}

export function queryFor(name: string): Uint8Array {
  return encode({ type: "query", id: 4_711, flags: 256, questions: [{ name, type: "A" }] });
}

/** Builds the response that every server in these tests gives to a query. */
export function responseWith(packet: Uint8Array, address: string, flags = 0): Uint8Array {
  const { id = 0, questions = [] } = decode(Buffer.from(packet));
  const name = questions[0]?.name ?? ".";
  return encode({
    type: "response",
    id,
    flags,
    questions,
    answers: [{ type: "A", name, ttl: 5, data: address }],
  });
}

export function addressIn(answer: Uint8Array | undefined): unknown {
  if (answer === undefined) return undefined;
  const [first] = decode(Buffer.from(answer)).answers ?? [];
  return first !== undefined && "data" in first ? first.data : undefined;
}

/** The address that the harness's host resolver returns for any name. */
export const hostResolverAddress = "192.0.2.7";

/** The wait for a response that must not come. */
const silenceMs = 200;

export function runNameServerSuite(name: string, open: () => Promise<NameServerHarness>): void {
  describe(`name server: ${name}`, () => {
    let harness: NameServerHarness;
    beforeEach(async () => {
      harness = await open();
    });
    afterEach(() => harness.dispose());

    const queries: NameQuestion[] = [];
    const reply = async (question: NameQuestion): Promise<NameReply> => {
      queries.push(question);
      const [first] = decode(Buffer.from(question.packet)).questions ?? [];
      if (first?.name === "example.com") return { kind: "outside" };
      if (first?.name === "silence") return { kind: "silence" };
      return { kind: "answer", packet: responseWith(question.packet, "10.223.0.7") };
    };

    test.each([false, true])("a query carries the client's address (TCP: %p)", async (isStream) => {
      await harness.server.start(reply);
      expect(addressIn(await harness.query(queryFor("web"), isStream, longTimeoutMs))).toBe("10.223.0.7");
      expect(queries.at(-1)).toMatchObject({ from: harness.address, isStream });
    });

    test.each([false, true])(
      "an external name is forwarded to the host's resolver (TCP: %p)",
      async (isStream) => {
        await harness.server.start(reply);
        const answer = await harness.query(queryFor("example.com"), isStream, longTimeoutMs);
        expect(addressIn(answer)).toBe(hostResolverAddress);
        expect(decode(Buffer.from(answer ?? [])).id).toBe(4_711);
      },
    );

    test("a dropped query gets no response and does not affect the next query", async () => {
      await harness.server.start(reply);
      expect(await harness.query(queryFor("silence"), false, silenceMs)).toBeUndefined();
      expect(addressIn(await harness.query(queryFor("web"), false, longTimeoutMs))).toBe("10.223.0.7");
    });

    test("queries sent while the agent is down are answered after it restarts", async () => {
      await harness.server.start(reply);
      await harness.server.close();
      const answers = ["web", "example.com"].map((one) => harness.query(queryFor(one), false, longTimeoutMs));
      await harness.reopen().start(reply);
      expect((await Promise.all(answers)).map(addressIn)).toEqual(["10.223.0.7", hostResolverAddress]);
    });
  });
}
