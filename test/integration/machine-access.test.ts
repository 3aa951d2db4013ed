/** Tests of private ports and of the destinations of replicas, with real sockets. No packet goes to a metadata address. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import type { HostFabric } from "../../src/adapters/fabrics/host/host-fabric.ts";
import { anyPort, type PortSpec } from "../../src/model/deployment/spec.ts";
import { replicaAddress } from "../../src/model/network/address.ts";
import type { Endpoint, EndpointSpec } from "../../src/ports/fabric.ts";
import { waitFor } from "../wait-for.ts";
import { ipBatch, makeFabricRig, openNetwork, run, type FabricRig } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { NetworkParties } from "./network-parties.ts";
import { deployment, fleetPrefix, OverlayRig, published, serviceOf, type Caller } from "./overlay-rig.ts";

const runsHere = canRun("access to machines", networkPrograms);
const addressOf = (replica: number): string => replicaAddress(fleetPrefix, deployment, replica);
const specOf = (replica: number, fields: Partial<EndpointSpec>): EndpointSpec => ({
  id: `web-${replica}`,
  owner: "shop/web",
  ipv6: addressOf(replica),
  ports: [],
  ...fields,
});
/** The machine's addresses, and its neighbour's, on a public and on a private network. */
const machine = { public: ["198.51.100.1", "2001:db8::1"], private: ["10.99.0.1", "fd99::1"] } as const;
const neighbour = { public: ["198.51.100.2", "2001:db8::2"], private: ["10.99.0.2", "fd99::2"] } as const;

describe.if(runsHere)("access to one machine", () => {
  let rig: FabricRig;
  let parties: NetworkParties;
  let outside: string;

  /** Returns `open` or `refused` if TCP and UDP have that result at all `hosts`. A timeout is neither. */
  async function verdict(from: string | undefined, hosts: readonly string[], port: number): Promise<string> {
    // The kernel would send only a few ICMP errors a second.
    for (const namespace of [[], ["nsenter", `--net=${join(rig.options.statePath, "fabric")}`]])
      await run(...namespace, "sysctl", "net.ipv4.icmp_ratelimit=0", "net.ipv6.icmp.ratelimit=0");
    const enter = from === undefined ? [] : ["nsenter", `--net=${from}`];
    const caller = parties.start([...enter, process.execPath, join(import.meta.dir, "service-caller.ts")]);
    caller.stdin.write(hosts.map((host) => `tcp ${host} ${port} 1\nudp ${host} ${port} 1\n`).join(""));
    await caller.stdin.end();
    const lines = (await caller.stdout.text()).trim().split("\n");
    expect(lines).toHaveLength(2 * hosts.length);
    const results = lines.map((line) =>
      line.replace(/.*"(web|host) .*/, "open").replace(/.*ECONNREFUSED.*/, "refused"),
    );
    return [...new Set(results)].join();
  }

  async function serve(fabric: HostFabric, ports: readonly PortSpec[]): Promise<Endpoint> {
    const endpoint = await fabric.attach(specOf(0, { ports, reach: [] }));
    await parties.serve(endpoint.networkNamespace, 80, "web");
    return endpoint;
  }

  beforeEach(async () => {
    rig = await makeFabricRig();
    parties = new NetworkParties();
    outside = await parties.addNeighbour();
    await ipBatch("addr add 198.51.100.1/24 dev up0", "addr add 2001:db8::1/64 dev up0 nodad");
    for (const address of ["198.51.100.2/24", "2001:db8::2/64"])
      await run("nsenter", `--net=${outside}`, "ip", "addr", "add", address, "dev", "eth0", "nodad");
  });
  afterEach(async () => {
    await parties.dispose();
    await rig.dispose();
  });

  test("a replica's private port refuses public clients behind a firewall, and across a restart", async () => {
    const auto = published.map((port) => ({ ...port, published: anyPort }));
    const ports = [...published, ...auto];
    await rig.fabric.setPrivatePorts(new Map([[addressOf(0), ports]]));
    const { chosenPorts } = await serve(rig.fabric, ports);
    await run(
      "nft",
      'table inet wall { chain i { type filter hook input priority 0; iifname "up0" meta l4proto { tcp, udp } drop; }; }',
    );
    expect(await verdict(outside, machine.public, 8_080)).toBe("refused");
    expect(await verdict(outside, machine.private, 8_080)).toBe("open");
    expect(await verdict(undefined, ["127.0.0.1", "::1", ...machine.public], 8_080)).toBe("open");
    const number = chosenPorts.find(({ protocol }) => protocol === "tcp")?.published ?? 0;
    expect(await parties.request(outside, "tcp", machine.public[0], number)).toBeUndefined();
    expect(await parties.request(outside, "tcp", machine.private[0], number)).toStartWith("web");

    await rig.fabric.close();
    const restarted = rig.open();
    await restarted.attach(specOf(0, { ports, reach: [] }));
    expect(await verdict(outside, machine.public, 8_080)).toBe("refused");
    await restarted.setAccess({ machines: neighbour.public, openPorts: [] });
    expect(await verdict(outside, machine.public, 8_080)).toBe("open");
    await restarted.setAccess({ machines: [], openPorts: [] });
    await restarted.setPrivatePorts(new Map([[addressOf(0), auto]]));
    expect(await verdict(outside, machine.public, 8_080)).toBe("open");
  });

  test("a service's port that turns private ends a public client's UDP flow, even after a restart", async () => {
    const node = "10".repeat(16);
    const start = async () => {
      const network = openNetwork(rig.options, { encryption: "off" });
      await network.overlay.join({ node, fleetPrefix, block: "10.208.2.0/23" });
      return network;
    };
    const first = await start();
    const { ipv4, ipv6 } = await serve(first.fabric, []);
    const service = serviceOf([{ replica: 0, node, ipv4, ipv6 }]);
    await first.overlay.setService(service);
    await first.fabric.close();
    const { fabric, overlay } = await start();
    try {
      const flow = [outside, "udp", machine.public[0], 8_080, { hostname: "0.0.0.0", port: 4_000 }] as const;
      expect(await parties.request(...flow)).toStartWith("web");
      await overlay.setService({
        ...service,
        ports: published.map((port) => ({ ...port, isPrivate: true })),
      });
      await parties.expectNoResponse([flow]);
      // The service table needs no other table for the refusal.
      await run("nft", "delete", "table", "inet", `muster-${rig.options.key}`);
      expect(await verdict(outside, machine.public, 8_080)).toBe("refused");
      expect(await verdict(outside, machine.private, 8_080)).toBe("open");
      await fabric.setAccess({ machines: neighbour.public, openPorts: [] });
      expect(await verdict(outside, machine.public, 8_080)).toBe("open");
    } finally {
      await overlay.leave();
      await fabric.close();
    }
  });

  test.each(["a service", "a replica", "a replica with host networking"])(
    "a port of %s that turns private ends only the TCP connections of public clients",
    async (owner) => {
      const { fabric, overlay } = openNetwork(rig.options, { encryption: "off" });
      await using cleanUps = new AsyncDisposableStack();
      cleanUps.defer(() => fabric.close());
      cleanUps.defer(() => overlay.leave());
      const node = "10".repeat(16);
      await overlay.join({ node, fleetPrefix, block: "10.208.2.0/23" });
      // With equal numbers, the server's masqueraded packets would match the client's connection.
      const ports = [{ container: 5_432, published: 5_432, protocol: "tcp" }] as const;
      const isHost = owner.endsWith("networking");
      const { ipv4, ipv6, networkNamespace } = await fabric.attach(
        specOf(0, isHost ? { networkMode: "host" } : { ports: owner === "a replica" ? ports : [] }),
      );
      const service = { ...serviceOf([{ replica: 0, node, ipv4, ipv6 }]), ports };
      if (owner === "a service") await overlay.setService(service);
      const member = "198.51.100.3";
      await parties.ipBatchIn(outside, `addr add ${member}/24 dev eth0`);
      await fabric.setAccess({ machines: [member], openPorts: [] });
      const within = <T>(path: string | undefined, open: () => T): T =>
        path === undefined ? open() : fabric.managed.kernel().namespaces.within(path, open);
      const server = within(isHost ? undefined : networkNamespace, () => createServer().listen(5_432, "::"));
      cleanUps.defer(() => void server.close());
      const open = async (from: string | undefined, host: string, localAddress: string) => {
        const accepted = once(server, "connection");
        const client = await within(from, () =>
          Bun.connect<PromiseWithResolvers<string>>({
            hostname: host,
            port: 5_432,
            ...{ localAddress },
            data: Promise.withResolvers(),
            socket: {
              data: ({ data }) => data.resolve("open"),
              close: ({ data }) => data.resolve("closed"),
            },
          }),
        );
        const [socket]: readonly Socket[] = await accepted;
        socket?.on("error", () => {});
        cleanUps.defer(() => void [client.terminate(), socket?.destroy()]);
        return async (): Promise<string> => {
          await new Promise((resolve) => socket?.write("the server sends first", resolve));
          client.write("request");
          return client.data.promise;
        };
      };
      const exchanges = [];
      for (const network of ["public", "private"] as const)
        for (const version of [0, 1] as const)
          exchanges.push(await open(outside, machine[network][version], neighbour[network][version]));
      exchanges.push(await open(outside, machine.public[0], member));
      for (const host of [machine.public[0], "127.0.0.1"]) exchanges.push(await open(undefined, host, host));
      if (owner === "a service")
        await overlay.setService({ ...service, ports: [{ ...ports[0], isPrivate: true }] });
      else await fabric.setPrivatePorts(new Map([[addressOf(0), ports]]));
      const results = await Promise.all(exchanges.map((exchange) => exchange()));
      expect(results).toEqual(["closed", "closed", "open", "open", "open", "open", "open"]);
    },
  );

  test("a private port of a replica with host networking refuses public clients", async () => {
    await rig.fabric.attach(specOf(0, { networkMode: "host" }));
    await parties.serve(undefined, 8_080, "host");
    expect(await verdict(outside, machine.public, 8_080)).toBe("open");
    await rig.fabric.setPrivatePorts(new Map([[addressOf(0), published]]));
    expect(await verdict(outside, machine.public, 8_080)).toBe("refused");
    expect(await verdict(outside, machine.private, 8_080)).toBe("open");
  });

  test("a replica without reach gets only DNS and open ports on its own and on other machines", async () => {
    await rig.fabric.setAccess({
      machines: [...machine.private, ...neighbour.private],
      openPorts: (["tcp", "udp"] as const).flatMap((protocol) => [
        { port: 53, protocol },
        { port: 8_080, protocol },
        ...neighbour.private.map((address) => ({ port: 9_200, protocol, address })),
      ]),
    });
    await serve(rig.fabric, published);
    const namespaceOf = async (replica: number, fields: Partial<EndpointSpec>): Promise<string> =>
      (await rig.fabric.attach(specOf(replica, fields))).networkNamespace;
    const closed = await namespaceOf(1, { reach: [] });
    for (const port of [53, 9_100, 9_200])
      for (const where of [undefined, outside]) await parties.serve(where, port, "host");
    expect(await verdict(closed, [...machine.private, ...neighbour.private, "169.254.1.1"], 9_100)).toBe(
      "refused",
    );
    // The fabric does not know these addresses of its machine.
    expect(await verdict(closed, machine.public, 9_100)).toBe("refused");
    expect(await verdict(closed, [...machine.public, ...machine.private], 8_080)).toBe("open");
    expect(await verdict(closed, neighbour.private, 9_200)).toBe("open");
    expect(await verdict(closed, machine.private, 9_200)).toBe("refused");
    expect(await verdict(closed, neighbour.private, 53)).toBe("open");
    expect(await verdict(closed, neighbour.public, 9_100)).toBe("open");
    expect(await parties.request(closed, "tcp", machine.public[0], 53)).toStartWith("host");
    const metadataOnly = await namespaceOf(2, { reach: ["metadata"] });
    expect(await verdict(metadataOnly, neighbour.private, 9_100)).toBe("refused");
    for (const permitted of [await namespaceOf(3, { reach: ["machines"] }), await namespaceOf(4, {})]) {
      expect(await verdict(permitted, neighbour.private, 9_100)).toBe("open");
      for (const host of [...machine.public, "169.254.1.1"])
        expect(await parties.request(permitted, "tcp", host, 9_100)).toStartWith("host");
    }
    // The next endpoint with a permitted endpoint's address inherits nothing.
    await rig.fabric.detach("web-3");
    expect(await verdict(await namespaceOf(3, { reach: [] }), machine.public, 9_100)).toBe("refused");
    await run("nft", "flush", "ruleset");
    expect(await verdict(closed, machine.private, 9_100)).toBe("refused");
  });

  test("a replica without reach is refused at a private port 53 of its own and of another machine", async () => {
    const ports = published.map((port) => ({ ...port, published: 53 }));
    await rig.fabric.setAccess({ machines: [...machine.private, ...neighbour.private], openPorts: [] });
    await rig.fabric.setPrivatePorts(new Map([[addressOf(0), ports]]));
    await serve(rig.fabric, ports);
    await parties.serve(outside, 53, "host");
    const closed = (await rig.fabric.attach(specOf(1, { reach: [] }))).networkNamespace;
    for (const hosts of [machine.private, machine.public, neighbour.private])
      expect(await verdict(closed, hosts, 53)).toBe("refused");
    expect(await verdict(closed, neighbour.public, 53)).toBe("open");
    expect(await verdict(outside, machine.private, 53)).toBe("open");
  });

  test("a replica without reach is refused where a process of its machine holds a public port", async () => {
    const openPorts = [8_080, 8_081, 8_082].flatMap((port) =>
      published.map(({ protocol }) => ({ port, protocol })),
    );
    await rig.fabric.setAccess({ machines: machine.private, openPorts });
    const closed = (await rig.fabric.attach(specOf(1, { reach: [] }))).networkNamespace;
    const permitted = (await rig.fabric.attach(specOf(2, { reach: ["machines"] }))).networkNamespace;
    await parties.serve(undefined, 8_081, "host");
    for (const host of machine.private)
      expect(await parties.request(closed, "tcp", host, 8_081)).toBeUndefined();
    // A UDP socket on the wildcard address would reply from another address.
    for (const host of [...machine.private, ...machine.public])
      await parties.serve(undefined, 8_080, "host", host);
    for (const hosts of [machine.private, machine.public]) {
      expect(await verdict(closed, hosts, 8_080)).toBe("refused");
      expect(await verdict(permitted, hosts, 8_080)).toBe("open");
    }
    // The socket of a replica with host networking is no other process.
    const ports = published.map(({ protocol }) => ({ container: 8_080, protocol }));
    await rig.fabric.attach(specOf(3, { networkMode: "host", ports }));
    expect(await verdict(closed, machine.private, 8_080)).toBe("open");
    await rig.fabric.detach("web-3");
    expect(await verdict(closed, machine.private, 8_080)).toBe("refused");
    // A local replica's port forwards to that replica, whatever listens on the host.
    await serve(
      rig.fabric,
      published.map((port) => ({ ...port, published: 8_082 })),
    );
    await parties.serve(undefined, 8_082, "host");
    expect(await parties.request(closed, "tcp", machine.private[0], 8_082)).toStartWith("web");
  });
});

describe.if(runsHere)("access between machines", () => {
  test("a replica without reach gets neither another machine's overlay address nor an undeclared port of a host replica", async () => {
    const rig = await OverlayRig.make("off");
    try {
      const [one, two] = rig.machines;
      if (one === undefined || two === undefined) throw new Error("the rig has no machines");
      await Promise.all(rig.machines.map((each) => each.join()));
      const attach = async (on: typeof one, spec: EndpointSpec): Promise<Endpoint> =>
        JSON.parse(JSON.stringify(await on.fabricCall("attach", spec)));
      const hostPorts = [{ container: 9_100, protocol: "tcp" }] as const;
      const host = await attach(
        two,
        specOf(0, { networkMode: "host", reach: ["machines", "metadata"], hostPorts }),
      );
      const callerOn = async (on: typeof one, spec: EndpointSpec): Promise<Caller> =>
        rig.caller((await attach(on, spec)).networkNamespace);
      const [remote, local] = [
        await callerOn(one, specOf(1, { reach: [] })),
        await callerOn(two, specOf(2, { reach: [] })),
      ];
      const permitted = await callerOn(one, specOf(3, { reach: ["machines"] }));
      await rig.connect([{ replica: 0, node: two.node, ipv4: host.ipv4, ipv6: host.ipv6 }]);
      await two.overlayCall("setPeers", [one.peer]);
      await one.fabricCall("setAccess", { machines: ["10.208.4.2"], openPorts: [] });
      for (const port of [9_100, 9_200]) await rig.serve(`/run/netns/${two.namespace}`, port, "host");
      const ask = async (caller: Caller, address: string, port: number): Promise<string> =>
        Object.keys(await caller.request(`tcp ${address} ${port} 1`)).join();
      await waitFor(
        "the tunnel works",
        async () => (await ask(permitted, "10.208.4.2", 9_200)).startsWith("host") || undefined,
      );
      for (const caller of [remote, local]) {
        expect(await ask(caller, "10.208.4.2", 9_200)).toBe("ECONNREFUSED");
        for (const address of [host.ipv4, host.ipv6]) {
          expect(await ask(caller, address, 9_100)).toStartWith("host");
          expect(await ask(caller, address, 9_200)).toBe("ECONNREFUSED");
        }
      }
      expect(await ask(rig.caller(one.namespace), host.ipv4, 9_200)).toStartWith("host");
    } finally {
      await rig.dispose();
    }
  });
});
