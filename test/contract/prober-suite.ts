/** Contract tests for every prober. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import type { NetworkAction, Prober } from "../../src/ports/prober.ts";

/** Test servers on different ports of one address. */
export interface ProberHarness {
  readonly prober: Prober;
  readonly address: string;
  readonly ports: {
    /** Answers `/fine` with 204, `/elsewhere` with 302, and anything else with 503. */
    readonly http: number;
    /** Accepts connections and never responds. */
    readonly silent: number;
    /** A port with no listener. */
    readonly closed: number;
    /**
     * gRPC health service: the empty name and `fine` are serving, `ill` is not, and other names are unknown.
     */
    readonly grpc: number;
  };
  dispose(): Promise<void>;
}

export function http(port: number, path: string): NetworkAction {
  return { kind: "http", port, path, scheme: "http", headers: {} };
}

export function runProberSuite(name: string, open: () => Promise<ProberHarness>): void {
  describe(`prober: ${name}`, () => {
    let harness: ProberHarness;
    beforeEach(async () => {
      harness = await open();
    });
    afterEach(() => harness.dispose());

    const probe = async (action: NetworkAction): Promise<boolean> => {
      const answer = await harness.prober.probe(action, [harness.address], new AbortController().signal);
      expect(answer.detail).not.toBe("");
      return answer.isHealthy;
    };

    test("http: 2xx and 3xx are healthy, and redirects are not followed", async () => {
      expect(await probe(http(harness.ports.http, "/fine"))).toBe(true);
      expect(await probe(http(harness.ports.http, "/elsewhere"))).toBe(true);
      expect(await probe(http(harness.ports.http, "/broken"))).toBe(false);
      expect(await probe(http(harness.ports.closed, "/fine"))).toBe(false);
    });

    test("tcp: a port that accepts connections is healthy", async () => {
      expect(await probe({ kind: "tcp", port: harness.ports.silent })).toBe(true);
      expect(await probe({ kind: "tcp", port: harness.ports.closed })).toBe(false);
    });

    test("grpc: a serving service is healthy", async () => {
      const { closed, grpc } = harness.ports;
      expect(await probe({ kind: "grpc", port: grpc, service: "" })).toBe(true);
      expect(await probe({ kind: "grpc", port: grpc, service: "fine" })).toBe(true);
      expect(await probe({ kind: "grpc", port: grpc, service: "ill" })).toBe(false);
      expect(await probe({ kind: "grpc", port: grpc, service: "stranger" })).toBe(false);
      expect(await probe({ kind: "grpc", port: closed, service: "" })).toBe(false);
    });

    test("the abort signal cancels a probe", async () => {
      const abort = new AbortController();
      const answer = harness.prober.probe(http(harness.ports.silent, "/"), [harness.address], abort.signal);
      abort.abort();
      expect((await answer).isHealthy).toBe(false);
    });

    test("a probe without an address fails", async () => {
      const action: NetworkAction = { kind: "tcp", port: harness.ports.silent };
      expect((await harness.prober.probe(action, [], new AbortController().signal)).isHealthy).toBe(false);
    });
  });
}
