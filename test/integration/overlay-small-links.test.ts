/** Tests of the overlay between machines whose link has an MTU of 1280, as Tailscale's has. */
import { afterEach, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { serviceAddress } from "../../src/model/network/address.ts";
import type { Endpoint } from "../../src/ports/fabric.ts";
import type { OverlayPeer } from "../../src/ports/overlay.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, networkPrograms, wireguardPrograms } from "./machine-needs.ts";
import { deployment, fleetPrefix, OverlayRig, serviceOf, type OverlayMachine } from "./overlay-rig.ts";
import { ip, nft } from "./tunnel-rig.ts";

const program = [process.execPath, join(import.meta.dir, "sized-packets.ts")];
/** The largest comes first, before the kernel can have learned a path MTU. The others surround each limit. */
const sizes = [9_000, 1_400, 1, 1_032, 1_033, 1_052, 1_053, 1_232, 1_233, 1_252, 1_253, 1_382, 1_383, 60_000];

/** Tailscale drops IPv6 fragments, and many firewalls drop all fragments. */
const dropFragments = `table inet line {
  chain in { type filter hook prerouting priority -500;
    iifname "small0" ip frag-off & 0x3fff != 0 drop
    iifname "small0" exthdr frag exists drop
  }
}`;

describe.if(canRun("the overlay on small links", [...networkPrograms, ...wireguardPrograms()]))(
  "the overlay on small links",
  () => {
    let rig: OverlayRig;
    let servers: Bun.Subprocess[] = [];
    afterEach(async () => {
      for (const server of servers) server.kill("SIGKILL");
      servers = [];
      for (const machine of rig.machines.slice(0, 2)) await machine.overlayCall("leave");
      await rig.dispose();
    });

    const addressOf = ({ number }: OverlayMachine, family: 4 | 6): string =>
      family === 4 ? `100.64.0.${number}` : `fd7a::${number}`;

    /** Starts two machines that share a link of 1280 bytes, each with a replica that knows nothing of that link. */
    const start = async (encryption: "on" | "off") => {
      rig = await OverlayRig.make(encryption);
      const [a, b] = [defined(rig.machines[0], "a machine"), defined(rig.machines[1], "a machine")];
      await ip(
        a.namespace,
        `link add small0 mtu 1280 type veth peer name small0 mtu 1280 netns ${b.namespace}`,
      );
      const prepare = async (machine: OverlayMachine, other: OverlayMachine) => {
        await ip(
          machine.namespace,
          // GSO packets would pass a virtual link regardless of its MTU.
          "link set small0 gso_max_segs 1 up",
          `address add ${addressOf(machine, 4)}/32 dev small0`,
          `address add ${addressOf(machine, 6)}/128 dev small0 nodad`,
          `route add ${addressOf(other, 4)} dev small0`,
          `route add ${addressOf(other, 6)} dev small0`,
        );
        await nft(machine.namespace, dropFragments);
        await machine.join();
        return { machine, endpoint: await startReplica(machine, machine.number) };
      };
      return Promise.all([prepare(a, b), prepare(b, a)]);
    };
    const startReplica = async (machine: OverlayMachine, replica: number): Promise<Endpoint> => {
      const endpoint = await machine.attach(replica);
      const server = Bun.spawn(["nsenter", `--net=${endpoint.networkNamespace}`, ...program, "serve"]);
      servers.push(server);
      await server.stdout.getReader().read();
      return endpoint;
    };
    const connect = async (family: 4 | 6, extra: Partial<OverlayPeer> = {}): Promise<void> => {
      const machines = rig.machines.slice(0, 2);
      const peers = await Promise.all(
        machines.map(async (machine) => {
          const { key } = await machine.view();
          return { ...machine.peer, address: addressOf(machine, family), key, ...extra };
        }),
      );
      for (const machine of machines) await machine.overlayCall("setPeers", peers);
      for (const machine of machines)
        await waitFor("the peer replies", async () => {
          const { paths, encryption, key } = await machine.view();
          return paths?.[0]?.roundTripMs !== undefined && (key === undefined || encryption === "wireguard");
        });
    };
    /** Lists `endpoint` as the only replica, and returns its own, its service's and its published addresses. */
    const publish = async (machine: OverlayMachine, { ipv4, ipv6 }: Endpoint, from: OverlayMachine) => {
      const service = serviceOf([{ replica: machine.number, node: machine.node, ipv4, ipv6 }]);
      await machine.overlayCall("setService", service);
      const place: unknown = await from.overlayCall("setService", service);
      const hosts = [Reflect.get(Object(place), "ipv4"), serviceAddress(fleetPrefix, deployment), ipv4, ipv6];
      return [...hosts.map((host) => `${host}:80`), `${from.ipv4}:8080`, `${from.ipv6}:8080`];
    };
    const call = (namespace: string, udp: readonly number[], targets: readonly string[]) =>
      rig.in(namespace, ...program, udp.join(), ...targets);
    const fragmentsOf = async ({ fabric }: OverlayMachine): Promise<string | undefined> =>
      (await rig.in(fabric, "nstat", "-asz", "IpFragCreates")).match(/IpFragCreates\s+(\d+)/)?.[1];

    for (const [family, encryption, isRun] of [
      [4, "on", true],
      [6, "off", true],
      [4, "off", isLong],
      [6, "on", isLong],
    ] as const)
      test.if(isRun)(
        `TCP and every datagram pass over IPv${family} with encryption ${encryption}`,
        async () => {
          const [a, b] = await start(encryption);
          await connect(family);
          const targets = await publish(b.machine, b.endpoint, a.machine);
          await call(a.endpoint.networkNamespace, [], targets);
          expect([await fragmentsOf(a.machine), await fragmentsOf(b.machine)]).toEqual(["0", "0"]);
          await call(a.endpoint.networkNamespace, sizes, targets);
          // An external client's packets must fit the replica's link.
          await call(rig.outside, [1_382, 1_232], targets.slice(-2));
          const later = await b.machine.attach(3, []);
          await call(later.networkNamespace, sizes, await publish(a.machine, a.endpoint, b.machine));
          // The kernel now lists cached path MTUs among its routes, and a repair must leave those alone.
          await rig.in(a.machine.fabric, "ip", "route", "add", "10.9.9.9", "dev", "vxf");
          const { repairs } = await waitFor("a repair", async () => {
            const view = await a.machine.view();
            return view.repairs.length > 0 ? view : undefined;
          });
          expect(repairs.map(({ what }) => what)).toEqual(["route to 10.9.9.9/32 was unexpected"]);
          for (const { machine } of [a, b])
            expect(await machine.view()).toMatchObject({ mtuBytes: 1_430, problems: [] });
        },
      );

    test("a path that silently drops packets above 1280 bytes carries every datagram once it is measured", async () => {
      const [a, b] = await start("off");
      for (const { machine } of [a, b]) {
        await ip(machine.namespace, "link set small0 mtu 1500");
        await nft(machine.namespace, 'add rule inet line in iifname "small0" meta length > 1280 drop');
      }
      await connect(4);
      for (const { endpoint } of [a, b])
        await waitFor("the replica's routes fit the tunnel", async () =>
          (await rig.in(endpoint.networkNamespace, "ip", "-6", "route")).includes("mtu 1280"),
        );
      const later = await startReplica(b.machine, 3);
      await call(a.endpoint.networkNamespace, sizes, await publish(b.machine, later, a.machine));
      expect(await a.machine.view()).toMatchObject({ mtuBytes: 1_280, problems: [] });
    });

    test.if(isLong)(
      "TCP passes to a peer without the fragmenting device, and the loss of UDP is reported",
      async () => {
        const [a, b] = await start("off");
        await connect(6, { isOlder: true });
        await call(a.endpoint.networkNamespace, [1_000], await publish(b.machine, b.endpoint, a.machine));
        expect(await rig.in(a.machine.fabric, "ip", "route", "show", "dev", "vxf")).toBe("");
        await waitFor("the path is reported", async () =>
          String((await a.machine.view()).problems).includes("until you upgrade m2"),
        );
      },
    );
  },
);
