/** Tests that replicas on different machines are reachable over every supported path. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { anyPort } from "../../src/model/deployment/spec.ts";
import { defined } from "../../src/model/assert.ts";
import { serviceAddress } from "../../src/model/network/address.ts";
import type { Endpoint } from "../../src/ports/fabric.ts";
import type { OverlayReplica } from "../../src/ports/overlay.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { NetworkParties } from "./network-parties.ts";
import { deployment, fleetPrefix, OverlayRig, serviceOf, type Caller } from "./overlay-rig.ts";

/** The kernel picks a replica at random. This many requests miss one of six less than once in ten million tries. */
const times = 100;

describe.if(canRun("overlay of the host fabric", networkPrograms))("overlay of the host fabric", () => {
  let rig: OverlayRig;
  const endpoints: Endpoint[] = [];
  let services: readonly string[] = [];
  let replicas: readonly OverlayReplica[] = [];
  const service6 = serviceAddress(fleetPrefix, deployment);

  beforeAll(async () => {
    rig = await OverlayRig.make();
    // One replica starts before its machine joins the overlay.
    const [first, ...others] = rig.machines;
    endpoints.push(await defined(first, "a machine").attach(0));
    await Promise.all(rig.machines.map((machine) => machine.join()));
    endpoints.push(await defined(first, "a machine").attach(1));
    for (const [index, machine] of others.entries())
      for (const replica of [2 + 2 * index, 3 + 2 * index]) endpoints.push(await machine.attach(replica));
    const ofMachines = await Promise.all(
      rig.machines.map(async (machine, index): Promise<readonly OverlayReplica[]> => {
        const listed: unknown = await machine.fabricCall("list");
        if (!Array.isArray(listed)) throw new Error("no list");
        return [0, 1].map((offset) => {
          const replica = 2 * index + offset;
          const endpoint: Endpoint = listed.find((one: Endpoint) => one.id === `web-${replica}`);
          const ipv4 = defined(endpoint.network, "an address of the block").ipv4;
          return { replica, node: machine.node, ipv6: endpoint.ipv6, ipv4 };
        });
      }),
    );
    replicas = ofMachines.flat();
    expect(replicas.map(({ ipv4 }) => ipv4.split(".")[2])).toEqual(["2", "2", "4", "4", "6", "6"]);
    for (const [index, one] of endpoints.entries()) await rig.serve(one.networkNamespace, 80, `r${index}`);
    services = await rig.connect(replicas);
  });
  afterAll(async () => {
    await rig?.dispose();
  });

  /** One client process per namespace. */
  const programs = new Map<string, Caller>();
  const responders = async (line: string, from: string): Promise<readonly string[]> => {
    const program = programs.get(from) ?? rig.caller(from);
    programs.set(from, program);
    const answers = Object.keys(await program.request(line));
    return answers.map((answer) => answer.split(" ")[0] ?? "").toSorted();
  };
  const all = ["r0", "r1", "r2", "r3", "r4", "r5"];

  for (const protocol of ["tcp", "udp"])
    test(`a replica reaches remote replicas, services and published ports over ${protocol}`, async () => {
      const [from, third] = [defined(endpoints[0], "a replica"), defined(endpoints[2], "a replica")];
      expect(await responders(`${protocol} ${third.ipv4} 80 1`, from.networkNamespace)).toEqual(["r2"]);
      expect(await responders(`${protocol} ${third.ipv6} 80 1`, from.networkNamespace)).toEqual(["r2"]);
      for (const address of [services[0], service6])
        expect(await responders(`${protocol} ${address} 80 ${times}`, from.networkNamespace)).toEqual(all);
      for (const address of ["10.77.0.1", "10.77.0.3", "fd77::1", "fd77::3"])
        expect(await responders(`${protocol} ${address} 8080 ${times}`, from.networkNamespace)).toEqual(all);
    });

  test("one UDP source port gets responses from the service address and every published address", async () => {
    const from = defined(endpoints[0], "a replica").networkNamespace;
    const places = [`${services[0]} 80`, "10.77.0.1 8080", "10.77.0.2 8080", "10.77.0.3 8080"];
    for (let port = 40_000; port < 40_020; port += 1)
      for (const place of places)
        expect(all).toEqual(
          expect.arrayContaining([...(await responders(`udp-from ${port} ${place}`, from))]),
        );
  });

  test("every machine forwards external traffic to all replicas and preserves the client's address", async () => {
    const outside = rig.caller(rig.outside);
    for (const address of ["10.77.0.1", "fd77::2"]) {
      const answers = Object.keys(await outside.request(`tcp ${address} 8080 ${times}`)).toSorted();
      expect(answers).toEqual(
        all.map((name) => `${name} ${address.startsWith("f") ? "fd77::100" : "10.77.0.100"}`),
      );
    }
  });

  test("a machine reaches all replicas through every address, including loopback", async () => {
    const { namespace } = defined(rig.machines[0], "a machine");
    for (const line of [
      "127.0.0.1 8080",
      "::1 8080",
      "10.77.0.1 8080",
      `${services[0]} 80`,
      `${service6} 80`,
    ])
      expect({ line, answers: await responders(`tcp ${line} ${times}`, namespace) }).toEqual({
        line,
        answers: all,
      });
  });

  test("a replica keeps its source address through its own node's published ports", async () => {
    const [machine, from] = [defined(rig.machines[0], "a machine"), defined(endpoints[1], "a replica")];
    const own = await machine.attach(9, [{ container: 80, published: anyPort, protocol: "tcp" }]);
    await rig.serve(own.networkNamespace, 80, "own");
    const asker = rig.caller(from.networkNamespace);
    const chosen = own.chosenPorts[0]?.published;
    expect(await asker.request(`tcp 10.77.0.1 ${chosen} 1`)).toEqual({ [`own ${from.ipv4}`]: 1 });
    expect(Object.keys(await asker.request(`tcp 10.77.0.1 8080 ${times}`))).toContain(`r4 ${from.ipv4}`);
    await machine.fabricCall("detach", "web-9");
  });

  test("addresses outside the members' blocks are routed externally, and a machine keeps its own network", async () => {
    const [machine, from] = [defined(rig.machines[0], "a machine"), defined(endpoints[1], "a replica")];
    const peers = rig.machines.map(({ peer }) => peer);
    for (const host of ["10.208.6.200", "10.208.9.9"])
      await rig.in(rig.outside, "ip", "address", "add", `${host}/32`, "dev", "eth0");
    await rig.serve(`/run/netns/${rig.outside}`, 81, "company");
    await rig.in(machine.namespace, "ip", "route", "add", "10.208.0.0/16", "dev", "eth0");
    expect(await responders("tcp 10.208.9.9 81 1", from.networkNamespace)).toEqual(["company"]);
    await machine.overlayCall("setPeers", peers, {
      absent: ["10.208.8.0/23"],
      overlapping: ["10.208.6.0/23"],
    });
    expect(await responders("tcp 10.208.9.9 81 1", from.networkNamespace)).toEqual(["ECONNREFUSED"]);
    // Replies to an absent node, and the packets of replicas with host networking, follow the host's routes.
    expect(await rig.in(machine.namespace, "ip", "route", "get", "10.208.9.9")).toContain("dev mstr-");
    expect(await responders("tcp 10.208.6.200 81 1", machine.namespace)).toEqual(["company"]);
    await rig.in(machine.namespace, "ip", "route", "delete", "10.208.0.0/16");
    await machine.overlayCall("setPeers", peers);
  });

  test("large responses on open connections continue when the path MTU shrinks", async () => {
    const [from, to] = [defined(endpoints[0], "a replica"), defined(endpoints[2], "a replica")];
    const machine = defined(rig.machines[1], "a machine");
    const parties = new NetworkParties();
    const nc = ({ networkNamespace }: Endpoint, ...words: readonly string[]) =>
      parties.start(["nsenter", `--net=${networkNamespace}`, "busybox", "nc", ...words]);
    try {
      nc(to, "-ll", "-p", "7", "-e", "busybox", "sh", "-c", "read _; echo; read _; busybox seq 30000");
      await waitFor("the replica listens", async () =>
        (await rig.in(to.networkNamespace, "ss", "-Hltn", "sport = :7")) === "" ? undefined : true,
      );
      const talks = [to.ipv4, to.ipv6].map((address) => {
        const { stdin, stdout } = nc(from, address, "7");
        const talk = { heard: "", ask: async () => void (stdin.write("\n"), await stdin.flush()) };
        void stdout.pipeTo(new WritableStream({ write: (part) => void (talk.heard += Buffer.from(part)) }));
        return talk;
      });
      const hear = async (end: string): Promise<void> => {
        for (const talk of talks) await talk.ask();
        await waitFor(
          "the responses arrive",
          async () => talks.every(({ heard }) => heard.endsWith(end)) || undefined,
        );
      };
      await hear("\n");
      await rig.in(machine.namespace, "ip", "link", "set", "eth0", "mtu", "1400");
      await waitFor(
        "the tunnel's MTU has shrunk",
        async () => (await machine.view()).mtuBytes === 1_330 || undefined,
      );
      await hear("\n30000\n");
    } finally {
      await parties.dispose();
      await rig.in(machine.namespace, "ip", "link", "set", "eth0", "mtu", "1500");
    }
  });

  test("a connection attempt to a dead machine reaches another replica on retransmission", async () => {
    const [machine, dead] = [defined(rig.machines[0], "a machine"), defined(rig.machines[2], "a machine")];
    const peers = rig.machines.map(({ peer }) => peer);
    const isOfDead = ({ node }: OverlayReplica): boolean => node === dead.node;
    const deaf = "table inet deaf { chain in { type filter hook prerouting priority -500; drop; }; }";
    await rig.in(dead.namespace, "nft", deaf);
    await machine.overlayCall("setService", serviceOf(replicas.filter(isOfDead)));
    const asked = ["10.77.0.1", "fd77::1"].map((address) =>
      rig.caller(rig.outside).request(`open ${address} 8080`),
    );
    await waitFor("both are connecting", async () => {
      const said = await rig.in(rig.outside, "ss", "-Htn", "state", "syn-sent");
      return said.trim().split("\n").length === asked.length;
    });
    await machine.overlayCall("setService", serviceOf(replicas.filter((replica) => !isOfDead(replica))));
    await machine.overlayCall("setPeers", peers.slice(0, 2));
    for (const answers of await Promise.all(asked))
      expect(Object.keys(answers)).toEqual([expect.stringMatching(/^r[0-3] /)]);
    await rig.in(dead.namespace, "nft", "delete table inet deaf");
    await machine.overlayCall("setPeers", peers);
    await machine.overlayCall("setService", serviceOf(replicas));
  });

  test("closing the connections to a lost replica ends its waiting clients, and no others", async () => {
    const machine = defined(rig.machines[0], "a machine");
    const from = defined(endpoints[1], "a replica").networkNamespace;
    const replicaAt = (index: number): OverlayReplica => defined(replicas[index], "a replica");
    const [local, live, lost] = [replicaAt(0), replicaAt(2), replicaAt(4)];
    const open = async (namespace: string, host: string | undefined, port = 80): Promise<Caller> => {
      const caller = rig.caller(namespace);
      expect(Object.keys(await caller.request(`open ${host} ${port}`))[0]).toMatch(/^r\d /);
      return caller;
    };
    await machine.overlayCall("setService", serviceOf([live]));
    const kept = await Promise.all([services[0], service6, local.ipv6].map((host) => open(from, host)));
    await machine.overlayCall("setService", serviceOf([lost]));
    const waiting = await Promise.all([
      ...[services[0], `::ffff:${services[0]}`, service6, lost.ipv4, lost.ipv6].map((host) =>
        open(from, host),
      ),
      ...[services[0], service6].map((host) => open(machine.namespace, host)),
    ]);
    const external = await open(rig.outside, machine.ipv4, 8080);
    await machine.overlayCall("setService", serviceOf([live]));
    await machine.overlayCall("closeConnections", [lost.ipv4, lost.ipv6, local.ipv6]);
    for (const caller of waiting) expect(await caller.request("wait")).toEqual({ closed: 1 });
    for (const caller of kept) expect(Object.keys(await caller.request("again"))[0]).toMatch(/^r[02] /);
    expect(await external.request("again")).toEqual({ ECONNRESET: 1 });
    await machine.overlayCall("setService", serviceOf(replicas));
  });

  test("connections to a dead machine's replicas are closed one address at a time, also after it has returned", async () => {
    const machine = defined(rig.machines[0], "a machine");
    const from = defined(endpoints[1], "a replica").networkNamespace;
    const peers = rig.machines.map(({ peer }) => peer);
    const [first, second] = [defined(replicas[4], "a replica"), defined(replicas[5], "a replica")];
    await machine.overlayCall("setService", serviceOf(replicas.slice(0, 4)));
    for (const addresses of [[first.ipv6, first.ipv4, second.ipv4], [second.ipv6]]) {
      const clients = addresses.map((address) => ({ address, caller: rig.caller(from) }));
      for (const { address, caller } of clients)
        expect(Object.keys(await caller.request(`open ${address} 80`))[0]).toMatch(/^r[45] /);
      await machine.overlayCall("setPeers", peers.slice(0, 2));
      for (const { address, caller } of clients) {
        await machine.overlayCall("closeConnections", [address]);
        expect(await caller.request("wait")).toEqual({ closed: 1 });
      }
      await machine.overlayCall("setPeers", peers);
    }
    await machine.overlayCall("setService", serviceOf(replicas));
  });

  test("a connection survives when the replica's machine drops the client's machine for a while", async () => {
    const [entry, server] = [defined(rig.machines[0], "a machine"), defined(rig.machines[1], "a machine")];
    await entry.overlayCall("setService", serviceOf(replicas.slice(2, 3)));
    const caller = rig.caller(rig.outside);
    const response = { "r2 10.77.0.100": 1 };
    expect(await caller.request(`open ${entry.ipv4} 8080`)).toEqual(response);
    await server.overlayCall("setPeers", []);
    await rig.connect(replicas);
    expect(await caller.request("again")).toEqual(response);
  });

  test.each(["ipv4", "ipv6"] as const)(
    "an %s reply to a client whose machine counts as dead arrives when that machine returns",
    async (family) => {
      const [from, to] = [defined(endpoints[1], "a replica"), defined(endpoints[3], "a replica")];
      const socketsIn = (state: string): Promise<string> =>
        rig.in(to.networkNamespace, "ss", "-Htni", "state", state);
      const response = rig.caller(from.networkNamespace).request(`later ${to[family]} 80`);
      await waitFor(
        "the request arrives",
        async () => Bun.peek.status(response) !== "pending" || (await socketsIn("close-wait")) !== "",
      );
      await defined(rig.machines[1], "a machine").overlayCall("setPeers", [], {
        absent: [defined(rig.machines[0], "a machine").block],
        overlapping: [],
      });
      // On a stalled machine, the reply may have passed already.
      await waitFor(
        "the replica retransmits its reply",
        async () => Bun.peek.status(response) !== "pending" || /retrans:/.test(await socketsIn("last-ack")),
      );
      await rig.connect(replicas);
      expect(await rig.in(to.networkNamespace, "ip", "route", "get", from[family])).toMatch(
        /via (fe80::1|169\.254\.1\.1) /,
      );
      expect(await response).toEqual({ [`r3 ${from[family]}`]: 1 });
    },
  );

  test("a replica's TCP keepalive starts after 30 s, and repeats every 10 s", async () => {
    const { networkNamespace } = defined(endpoints[1], "a replica");
    const files = ["time", "intvl"].map((name) => `/proc/sys/net/ipv4/tcp_keepalive_${name}`);
    expect(await rig.in(networkNamespace, "cat", ...files)).toBe("30\n10\n");
  });

  test("a replica's MTU fits the tunnel", async () => {
    const { networkNamespace } = defined(endpoints[1], "a replica");
    expect(await rig.in(networkNamespace, "ip", "link", "show", "eth0")).toContain("mtu 1430");
  });

  test("forwarding continues when the agent is killed, and is removed when the machine leaves", async () => {
    const machine = defined(rig.machines[0], "a machine");
    const outside = rig.caller(rig.outside);
    const ask = async () => Object.keys(await outside.request(`tcp 10.77.0.1 8080 ${times}`)).toSorted();
    const before = await ask();
    await machine.kill();
    expect(await ask()).toEqual(before);
    await machine.fabricCall("list");
    await machine.join();
    expect(await ask()).toEqual(before);
    for (const id of ["web-0", "web-1"]) await machine.fabricCall("detach", id);
    await machine.overlayCall("leave");
    expect(await rig.in(machine.namespace, "ip", "-brief", "link")).toMatch(/^lo .*\neth0@\S+ .*\n$/);
    expect(await rig.in(machine.namespace, "nft", "list", "tables")).toBe("");
    expect(await rig.in(machine.namespace, "ip", "route")).not.toContain("mstr-");
  });
});
