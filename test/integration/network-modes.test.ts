/** Tests of the `host` and `internal` network modes on the host fabric, with real sockets. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import type { EndpointSpec } from "../../src/ports/fabric.ts";
import { agentPort, makeFabricRig, type FabricRig } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { NetworkParties } from "./network-parties.ts";

const protocols = ["tcp", "udp"] as const;
const addressOf = (last: number): string => `fd12:3456:789a:bcde:f012:3456:0:${last}`;

describe.if(canRun("network modes of the host fabric", networkPrograms))("network modes", () => {
  let rig: FabricRig;
  let parties: NetworkParties;

  beforeEach(async () => {
    rig = await makeFabricRig();
    parties = new NetworkParties();
  });
  afterEach(async () => {
    await parties.dispose();
    await rig.dispose();
  });

  const attach = (id: string, last: number, more: Partial<EndpointSpec> = {}) =>
    rig.fabric.attach({ id, owner: `shop/${id}`, ipv6: addressOf(last), ports: [], ...more });

  test("the addresses of a replica in host mode reach the machine's programs", async () => {
    const ports = protocols.map((protocol) => ({ container: 7500, protocol }));
    const host = await attach("host", 1, { networkMode: "host", ports });
    const other = await attach("other", 2);
    await parties.serve(undefined, 7500, "node");
    await parties.serve(undefined, 7501, "node");
    await parties.serve(undefined, agentPort, "agent");
    for (const protocol of protocols)
      for (const [address, client] of [
        [host.ipv4, host.ipv4],
        [host.ipv6, host.ipv6],
      ] as const) {
        expect(await parties.request(other.networkNamespace, protocol, address, 7500)).toBe(`node ${client}`);
        expect(await parties.request(undefined, protocol, address, 7500)).toBe(`node ${client}`);
      }
    await parties.expectNoResponse(
      protocols.flatMap((protocol) =>
        [host.ipv4, host.ipv6].map(
          (address) => [other.networkNamespace, protocol, address, agentPort] as const,
        ),
      ),
    );
    // Among the machine's listening ports, only the declared ones belong to the replica.
    expect(await rig.fabric.listeners("host")).toContainEqual(
      expect.objectContaining({ port: 7500, protocol: "tcp" }),
    );
    expect((await rig.fabric.listeners("host")).some(({ port }) => port === 7501)).toBe(false);
    expect(await rig.fabric.portHolder({ port: 7500, protocol: "tcp" })).toBe("shop/host");
  });

  test("a replica in internal mode accepts connections and reaches other replicas, but nothing else", async () => {
    const outside = await parties.addNeighbour();
    const published = [{ container: 80, published: 18080, protocol: "tcp" as const }];
    const inner = await attach("inner", 1, { networkMode: "internal", ports: published });
    const other = await attach("other", 2);
    await parties.serve(inner.networkNamespace, 80, "inner");
    await parties.serve(other.networkNamespace, 80, "other");
    await parties.serve(outside, 80, "world");
    await parties.serve(undefined, 7500, "node");
    for (const protocol of protocols) {
      expect(await parties.request(inner.networkNamespace, protocol, other.ipv4, 80)).toBe(
        `other ${inner.ipv4}`,
      );
      expect(await parties.request(inner.networkNamespace, protocol, other.ipv6, 80)).toBe(
        `other ${inner.ipv6}`,
      );
      for (const host of ["10.99.0.2", "fd99::2"])
        expect(await parties.request(other.networkNamespace, protocol, host, 80)).toStartWith("world");
    }
    await parties.expectNoResponse(
      protocols.flatMap((protocol) => [
        ...["10.99.0.2", "fd99::2"].map((host) => [inner.networkNamespace, protocol, host, 80] as const),
        ...["10.99.0.1", "fd99::1", "169.254.1.1"].map(
          (host) => [inner.networkNamespace, protocol, host, 7500] as const,
        ),
      ]),
    );
    expect(await parties.request(outside, "tcp", "10.99.0.1", 18080)).toBe("inner 10.99.0.2");
    expect(await parties.request(undefined, "tcp", inner.ipv4, 80)).toStartWith("inner");
  });
});
