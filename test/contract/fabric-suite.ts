/**
 * Contract tests for every fabric. An adapter's test file only passes a setup function to `runFabricSuite`.
 */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { anyPort } from "../../src/model/deployment/spec.ts";
import { FabricError, type EndpointSpec, type Fabric } from "../../src/ports/fabric.ts";

export interface FabricHarness {
  readonly fabric: Fabric;
  /**
   * Simulates an agent restart after a crash: opens a new fabric over the same endpoints. The old fabric must
   * not be used afterwards.
   */
  reopen(): Promise<Fabric>;
  /** Binds a host port as another program would, until the returned function is called. */
  occupy(port: number, protocol: "tcp" | "udp"): Promise<() => Promise<void>>;
  /** Removes everything that the test created. */
  dispose(): Promise<void>;
}

export function runFabricSuite(name: string, setup: () => Promise<FabricHarness>): void {
  describe(`fabric contract: ${name}`, () => {
    let harness: FabricHarness;
    let fabric: Fabric;

    beforeEach(async () => {
      harness = await setup();
      fabric = harness.fabric;
    });
    afterEach(async () => {
      await harness.dispose();
    });

    const spec = (id: string, address: number, published?: number) => {
      const port = { container: 80, protocol: "tcp" as const };
      return {
        id,
        owner: `shop/${id}`,
        ipv6: `fd12:3456:789a:bcde:f012:3456:0:${address.toString(16)}`,
        ports: [published === undefined ? port : { ...port, published }],
      } satisfies EndpointSpec;
    };
    const ids = async (): Promise<string[]> =>
      (await fabric.list()).map((endpoint) => endpoint.id).toSorted();

    test("a new fabric lists no endpoints", async () => {
      expect(await fabric.list()).toEqual([]);
    });

    test("an endpoint can be attached, listed and detached", async () => {
      const endpoint = await fabric.attach(spec("web-0", 1));
      expect(endpoint.id).toBe("web-0");
      expect(endpoint.ipv6).toBe(spec("web-0", 1).ipv6);
      expect(endpoint.ipv4).toMatch(/^\d+\.\d+\.\d+\.\d+$/);
      expect(endpoint.networkNamespace).not.toBe("");
      expect(await fabric.list()).toEqual([endpoint]);
      await fabric.detach("web-0");
      expect(await fabric.list()).toEqual([]);
    });

    test("access and private ports can be set before and after an attach, and change no endpoint", async () => {
      const web = { ...spec("web-0", 1, 18080), reach: [] };
      await fabric.setAccess({
        machines: ["192.0.2.1", "2001:db8::1"],
        openPorts: [{ port: 80, protocol: "tcp" }],
      });
      await fabric.setPrivatePorts(new Map([[web.ipv6, web.ports]]));
      expect(await fabric.list()).toEqual([]);
      const endpoint = await fabric.attach(web);
      await fabric.setAccess({ machines: [], openPorts: [] });
      await fabric.setPrivatePorts(new Map([[web.ipv6, []]]));
      expect(await fabric.attach(web)).toEqual(endpoint);
      expect(await fabric.portHolder({ port: 18080, protocol: "tcp" })).toBe("shop/web-0");
    });

    test("every call is idempotent", async () => {
      const first = await fabric.attach(spec("web-0", 1, 18080));
      expect(await fabric.attach(spec("web-0", 1, 18080))).toEqual(first);
      expect(await ids()).toEqual(["web-0"]);
      await fabric.detach("web-0");
      await fabric.detach("web-0");
      await fabric.detach("never-was");
      expect(await fabric.list()).toEqual([]);
    });

    test("each endpoint has its own address and network namespace", async () => {
      const specs = Array.from({ length: 5 }, (_, i) => spec(`web-${i}`, i + 1));
      const endpoints = await Promise.all(specs.map((s) => fabric.attach(s)));
      expect(new Set(endpoints.map((e) => e.ipv4)).size).toBe(5);
      expect(new Set(endpoints.map((e) => e.networkNamespace)).size).toBe(5);
      await Promise.all(specs.map((s) => fabric.detach(s.id)));
      expect(await fabric.list()).toEqual([]);
    });

    test("a port cannot be published twice, and the error names its owner", async () => {
      await fabric.attach(spec("web-0", 1, 18080));
      const error = await rejection(fabric.attach(spec("web-1", 2, 18080)));
      expect(error.info).toMatchObject({
        code: "port-taken",
        port: 18080,
        protocol: "tcp",
      });
      expect(error.message).toContain("18080");
      expect(error.message).toContain("shop/web-0");
      expect(await ids()).toEqual(["web-0"]);
      expect(await fabric.portHolder({ port: 18080, protocol: "tcp" })).toBe("shop/web-0");
      await fabric.detach("web-0");
      expect(await fabric.portHolder({ port: 18080, protocol: "tcp" })).toBeUndefined();
      await fabric.attach(spec("web-1", 2, 18080));
      expect(await ids()).toEqual(["web-1"]);
    });

    test("the fabric picks and reports a free port when none is specified", async () => {
      const [first, second] = await Promise.all([
        fabric.attach(spec("web-0", 1, anyPort)),
        fabric.attach(spec("web-1", 2, anyPort)),
      ]);
      const [chosen] = first.chosenPorts;
      expect(first.chosenPorts).toEqual([{ container: 80, protocol: "tcp", published: expect.any(Number) }]);
      expect(chosen?.published).not.toBe(second.chosenPorts[0]?.published);
      expect(await fabric.portHolder({ port: chosen?.published ?? 0, protocol: "tcp" })).toBe("shop/web-0");
      expect(await fabric.attach(spec("web-0", 1, anyPort))).toEqual(first);
      expect(await rejection(fabric.attach(spec("web-2", 3, chosen?.published)))).toMatchObject({
        info: { code: "port-taken", holder: "shop/web-0" },
      });
      const next = await harness.reopen();
      expect((await next.list()).find(({ id }) => id === "web-0")).toEqual(first);
      expect((await next.attach(spec("web-9", 9, 18080))).chosenPorts).toEqual([]);
    });

    test("TCP and UDP ports with the same number do not conflict", async () => {
      await fabric.attach(spec("web-0", 1, 18080));
      expect(await fabric.portHolder({ port: 18080, protocol: "udp" })).toBeUndefined();
      await fabric.attach({
        ...spec("dns-0", 2),
        ports: [{ container: 53, published: 18080, protocol: "udp" }],
      });
      expect(await ids()).toEqual(["dns-0", "web-0"]);
    });

    test("ports that are not published do not clash", async () => {
      await fabric.attach(spec("web-0", 1));
      await fabric.attach(spec("web-1", 2));
      expect(await ids()).toEqual(["web-0", "web-1"]);
    });

    test("a port in use by another program is rejected", async () => {
      const leave = await harness.occupy(18081, "tcp");
      const error = await rejection(fabric.attach(spec("web-0", 1, 18081)));
      expect(error.info).toMatchObject({ code: "port-taken", port: 18081 });
      expect(await fabric.list()).toEqual([]);
      expect(await fabric.portHolder({ port: 18081, protocol: "tcp" })).toBeString();
      await leave();
      expect(await fabric.portHolder({ port: 18081, protocol: "tcp" })).toBeUndefined();
      await fabric.attach(spec("web-0", 1, 18081));
    });

    test("an address cannot be assigned twice", async () => {
      await fabric.attach(spec("web-0", 1));
      const error = await rejection(fabric.attach(spec("web-1", 1)));
      expect(error.info).toMatchObject({ code: "address-taken" });
      expect(error.message).toContain("web-0");
      expect(await ids()).toEqual(["web-0"]);
    });

    test("no port stays published when one of an endpoint's ports is in use", async () => {
      await fabric.attach(spec("web-0", 1, 18080));
      const both: EndpointSpec = {
        ...spec("web-1", 2),
        ports: [
          { container: 81, published: 18082, protocol: "tcp" },
          { container: 80, published: 18080, protocol: "tcp" },
        ],
      };
      await rejection(fabric.attach(both));
      expect(await fabric.portHolder({ port: 18082, protocol: "tcp" })).toBeUndefined();
      expect(await ids()).toEqual(["web-0"]);
    });

    test("endpoints survive an agent restart", async () => {
      const before = await fabric.attach(spec("web-0", 1, 18080));
      fabric = await harness.reopen();
      expect(await fabric.list()).toEqual([before]);
      expect(await fabric.attach(spec("web-0", 1, 18080))).toEqual(before);
      expect(await fabric.portHolder({ port: 18080, protocol: "tcp" })).toContain("web-0");
      const error = await rejection(fabric.attach(spec("web-1", 2, 18080)));
      expect(error.info.code).toBe("port-taken");
      await fabric.detach("web-0");
      expect(await fabric.list()).toEqual([]);
    });
  });
}

async function rejection(attempt: Promise<unknown>): Promise<FabricError> {
  try {
    await attempt;
  } catch (error) {
    if (error instanceof FabricError) return error;
    throw error;
  }
  throw new Error("expected a FabricError, and it succeeded");
}
