/**
 * Tests of namespace isolation: a replica reaches its own namespace on all machines, and other namespaces
 * only where published or allowed.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { replicaAddress, serviceAddress } from "../../src/model/network/address.ts";
import { defined } from "../../src/model/assert.ts";
import type { PortSpec } from "../../src/model/deployment/spec.ts";
import type { Endpoint } from "../../src/ports/fabric.ts";
import type { OverlayService } from "../../src/ports/overlay.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, networkPrograms, wireguardPrograms } from "./machine-needs.ts";
import { fleetPrefix, OverlayRig, type Caller } from "./overlay-rig.ts";
import type { AllowedPorts } from "../../src/model/network/reach.ts";
import type { Protocol } from "../../src/model/network/protocol.ts";

const published: readonly PortSpec[] = [{ container: 80, published: 8080, protocol: "tcp" }];

interface Party {
  readonly name: string;
  /** Index of its machine. */
  readonly machine: number;
  readonly ports?: readonly PortSpec[];
}

const runsHere = canRun("rules between namespaces", [...networkPrograms, ...wireguardPrograms()]);

// WireGuard packets are routed by the marks of the packets inside them, so both modes are tested.
describe.if(runsHere).each(["auto", "on"] as const)(
  "rules between namespaces, encryption %s",
  (encryption) => {
    let rig: OverlayRig;
    const endpoints = new Map<string, Endpoint>();
    const callers = new Map<string, Caller>();
    const services = new Map<string, OverlayService & { readonly ipv4: string }>();
    const parties: readonly Party[] = [
      { name: "shop/web", machine: 0 },
      { name: "shop/db", machine: 1 },
      { name: "ops/mon", machine: 0 },
      { name: "data/near", machine: 0 },
      { name: "data/far", machine: 1, ports: published },
    ];

    const setService = async (
      name: string,
      allow: readonly string[] = [],
      allowPorts: readonly AllowedPorts[] = [],
    ): Promise<void> => {
      const [namespace = "", deployment = ""] = name.split("/");
      const id = deploymentIdOf(namespace, deployment);
      const { ipv6, network } = defined(endpoints.get(name), "an endpoint");
      const party = defined(
        parties.find((one) => one.name === name),
        "a party",
      );
      const node = defined(rig.machines[party.machine], "a machine").node;
      const service: OverlayService = {
        deployment: id,
        name,
        ipv6: serviceAddress(fleetPrefix, id),
        replicas: [{ replica: 0, node, ipv6, ipv4: defined(network, "an address").ipv4 }],
        ports: party.ports ?? [],
        allow,
        allowPorts,
      };
      // A service that no other replica calls is unknown to the other machines.
      for (const machine of name === "ops/mon" ? rig.machines.slice(0, 1) : rig.machines) {
        const place: unknown = await machine.overlayCall("setService", service);
        if (typeof place !== "object" || place === null || !("ipv4" in place)) throw new Error("no place");
        if (machine === rig.machines[0]) services.set(name, { ...service, ipv4: String(place.ipv4) });
      }
    };

    beforeAll(async () => {
      rig = await OverlayRig.make(encryption);
      await Promise.all(rig.machines.map((machine) => machine.join()));
      const views = await Promise.all(rig.machines.map((machine) => machine.view()));
      const peers = rig.machines.map(({ peer }, index) => ({ ...peer, key: views[index]?.key }));
      for (const machine of rig.machines) await machine.overlayCall("setPeers", peers);
      if (encryption === "on")
        for (const machine of rig.machines)
          await waitFor("all traffic is encrypted", async () =>
            (await machine.view()).encryption === "wireguard" ? true : undefined,
          );
      for (const { name, machine, ports = [] } of parties) {
        const [namespace = "", deployment = ""] = name.split("/");
        const ipv6 = replicaAddress(fleetPrefix, deploymentIdOf(namespace, deployment), 0);
        const spec = { id: deployment, owner: `${name}, replica 0`, ipv6, ports };
        await rig.machines[machine]?.fabricCall("attach", spec);
        const listed: unknown = await rig.machines[machine]?.fabricCall("list");
        if (!Array.isArray(listed)) throw new Error("no list");
        const endpoint: Endpoint = listed.find((one: Endpoint) => one.id === deployment);
        endpoints.set(name, endpoint);
        callers.set(name, rig.caller(endpoint.networkNamespace));
        await rig.serve(endpoint.networkNamespace, 80, deployment);
      }
      for (const { name } of parties) await setService(name);
    });
    afterAll(async () => {
      await rig?.dispose();
    });

    /** Connects to each address of the target and of its service, and returns the outcomes. */
    const reach = async (
      from: string,
      to: string,
      protocols = ["tcp", "udp"],
    ): Promise<readonly string[]> => {
      const caller = defined(callers.get(from), "an asker");
      const { ipv6, network } = defined(endpoints.get(to), "an endpoint");
      const service = defined(services.get(to), "a service");
      const answers = new Set<string>();
      for (const protocol of protocols)
        for (const address of [ipv6, network?.ipv4, service.ipv4, service.ipv6])
          for (const answer of Object.keys(await caller.request(`${protocol} ${address} 80 1`)))
            answers.add(answer.split(" ")[0] ?? "");
      return [...answers];
    };

    test("a replica reaches its own namespace on all machines, and other namespaces refuse immediately", async () => {
      expect(await reach("shop/web", "shop/db")).toEqual(["db"]);
      expect(await reach("shop/db", "shop/web")).toEqual(["web"]);
      expect(await reach("shop/web", "shop/web")).toEqual(["web"]);
      for (const other of ["data/near", "data/far", "ops/mon"]) {
        // The kernel rate-limits ICMP errors per address.
        const answers = await reach("shop/web", other, other === "data/far" ? ["tcp", "udp"] : ["tcp"]);
        expect({ other, answers }).toEqual({ other, answers: ["ECONNREFUSED"] });
      }
      expect(await reach("data/far", "shop/web")).toEqual(["ECONNREFUSED"]);
      expect(await reach("ops/mon", "data/far", ["tcp"])).toEqual(["ECONNREFUSED"]);
    });

    test("a published port is reachable from any namespace through any machine", async () => {
      for (const from of ["shop/web", "shop/db"])
        for (const machine of rig.machines) {
          const asked = await callers.get(from)?.request(`tcp ${machine.ipv4} 8080 1`);
          expect(Object.keys(asked ?? {}).map((answer) => answer.split(" ")[0])).toEqual(["far"]);
        }
    });

    test("only allowed callers can connect from another namespace", async () => {
      for (const [name, caller] of [
        ["data/far", "ops/mon"],
        ["data/near", "ops/*"],
      ] as const) {
        await setService(name, [caller]);
        expect(await reach("ops/mon", name)).toEqual([defined(name.split("/")[1], "a name")]);
        expect(await reach("shop/web", name, ["tcp"])).toEqual(["ECONNREFUSED"]);
        await setService(name);
        expect(await reach("ops/mon", name, ["tcp"])).toEqual(["ECONNREFUSED"]);
      }
    });

    const allowPorts = (name: string, first: number, last: number, protocol: Protocol = "tcp") =>
      setService(name, [], [{ from: "ops/mon", ports: [{ first, last, protocol }] }]);

    test("a caller with allowed ports reaches only those, at every address", async () => {
      for (const target of ["far", "near"]) {
        const name = `data/${target}`;
        for (const [first, last] of [
          [80, 80],
          [81, 81],
          [1, 80],
          [1, 79],
          [80, 65_535],
          [81, 65_535],
        ] as const) {
          await allowPorts(name, first, last);
          expect([first, last, await reach("ops/mon", name, ["tcp"])]).toEqual([
            first,
            last,
            [first <= 80 && last >= 80 ? target : "ECONNREFUSED"],
          ]);
          expect(await reach("shop/web", name, ["tcp"])).toEqual(["ECONNREFUSED"]);
        }
        await allowPorts(name, 70, 90, "udp");
        expect(await reach("ops/mon", name, ["udp"])).toEqual([target]);
        expect(await reach("ops/mon", name, ["tcp"])).toEqual(["ECONNREFUSED"]);
        await setService(name);
      }
    });

    test.if(encryption === "auto")(
      "an attach and a detach give the same elements as a full update",
      async () => {
        const machine = defined(rig.machines[0], "a machine");
        const elements = async (): Promise<readonly string[]> => {
          const text = await rig.in(machine.fabric, "nft", "list table inet muster-10101010-rules");
          return text.split(/\s*[,{}\n]\s*/).toSorted();
        };
        const ipv6 = replicaAddress(fleetPrefix, deploymentIdOf("shop", "web"), 1);
        await setService("data/far", ["shop/web"]);
        const before = await elements();
        await machine.fabricCall("attach", { id: "second", owner: "shop/web, replica 1", ipv6, ports: [] });
        const attached = await elements();
        expect(attached.length).toBeGreaterThan(before.length);
        await machine.overlayCall("setPrivateDeployments", []);
        expect(await elements()).toEqual(attached);
        await machine.fabricCall("detach", "second");
        expect(await elements()).toEqual(before);
        await setService("data/far");
      },
    );

    test("an alias maps TCP and UDP ports, and allowed ports refer to the target", async () => {
      const setAlias = async (name: string, target: number, hasAllPorts = false): Promise<string> => {
        const { replicas } = defined(services.get(name), "a service");
        const backends = replicas.map((replica) => ({ ...replica, target }));
        const ports = ["tcp", "udp"].map((protocol) => ({ port: 8000, protocol, backends }));
        const alias = { id: "a".repeat(32), name: "data/any", ports, replicas: hasAllPorts ? replicas : [] };
        return Reflect.get(Object(await rig.machines[0]?.overlayCall("setAlias", alias)), "ipv4");
      };
      const ask = async (from: string, line: string): Promise<string | undefined> =>
        Object.keys((await callers.get(from)?.request(line)) ?? {})[0]?.split(" ")[0];
      const address = await setAlias("data/far", 80);
      expect(await ask("data/near", `udp ${address} 8000 1`)).toBe("far");
      expect(await ask("data/near", `tcp ${address} 80 1`)).toBe("ECONNREFUSED");
      await allowPorts("data/far", 8000, 8000);
      expect(await ask("ops/mon", `tcp ${address} 8000 1`)).toBe("ECONNREFUSED");
      await allowPorts("data/far", 80, 80);
      expect(await ask("ops/mon", `tcp ${address} 8000 1`)).toBe("far");
      await setService("data/far");

      await setAlias("data/near", 80, true);
      for (const port of [80, 8000]) expect(await ask("data/near", `tcp ${address} ${port} 1`)).toBe("near");
      const flow = `udp-from 4000 ${address} 8000`;
      expect(await ask("data/near", flow)).toBe("near");
      await rig.serve(defined(endpoints.get("data/near"), "an endpoint").networkNamespace, 81, "moved");
      await setAlias("data/near", 81);
      await waitFor(
        "the UDP flow follows its target port",
        async () => (await ask("data/near", `briefly ${flow}`)) === "moved" || undefined,
      );
    });

    test("open namespaces reach each other until one is closed", async () => {
      const open = async (...namespaces: readonly string[]): Promise<void> => {
        for (const machine of rig.machines) await machine.overlayCall("setOpenNamespaces", namespaces);
      };
      await open("shop", "data");
      expect(await reach("shop/web", "data/far")).toEqual(["far"]);
      expect(await reach("data/near", "shop/web")).toEqual(["web"]);
      expect(await reach("ops/mon", "data/far", ["tcp"])).toEqual(["ECONNREFUSED"]);
      await open("data");
      expect(await reach("shop/web", "data/far", ["tcp"])).toEqual(["ECONNREFUSED"]);
      expect(await reach("data/near", "data/far")).toEqual(["far"]);
    });

    test("a private deployment accepts only allowed callers, even from its own namespace", async () => {
      const close = async (...names: readonly string[]): Promise<void> => {
        for (const machine of rig.machines) await machine.overlayCall("setPrivateDeployments", names);
      };
      expect(await reach("data/near", "data/far")).toEqual(["far"]);
      await close("data/far", "data/near");
      for (const machine of rig.machines) await machine.overlayCall("setOpenNamespaces", ["data", "shop"]);
      expect(await reach("data/near", "data/far", ["tcp"])).toEqual(["ECONNREFUSED"]);
      expect(await reach("shop/web", "data/far", ["tcp"])).toEqual(["ECONNREFUSED"]);
      expect(await reach("data/far", "shop/web", ["tcp"])).toEqual(["web"]);
      // A private deployment can always reach itself, and its published ports stay open.
      expect(await reach("data/near", "data/near")).toEqual(["near"]);
      const published = await callers.get("data/near")?.request(`tcp ${rig.machines[0]?.ipv4} 8080 1`);
      expect(Object.keys(published ?? {}).map((answer) => answer.split(" ")[0])).toEqual(["far"]);
      for (const name of ["data/far", "data/near"]) {
        await setService(name, ["data/near", "shop/*"]);
        expect(await reach("shop/web", name)).toEqual([defined(name.split("/")[1], "a name")]);
      }
      expect(await reach("data/near", "data/far")).toEqual(["far"]);
      await setService("data/far");
      expect(await reach("data/near", "data/far", ["tcp"])).toEqual(["ECONNREFUSED"]);
      await close();
      expect(await reach("data/near", "data/far")).toEqual(["far"]);
      await setService("data/near");
      for (const machine of rig.machines) await machine.overlayCall("setOpenNamespaces", []);
    });

    test.if(encryption === "auto")(
      "flushing the fabric's tables fails closed, and traffic resumes after the repair",
      async () => {
        const machine = defined(rig.machines[0], "a machine");
        const caller = defined(callers.get("shop/web"), "an asker");
        const addressesOf = (name: string) => [endpoints.get(name)?.ipv6, endpoints.get(name)?.network?.ipv4];
        const web = defined(endpoints.get("shop/web"), "an endpoint");
        expect(Object.keys(await caller.request(`open ${services.get("shop/db")?.ipv4} 80`))[0]).toStartWith(
          "db ",
        );
        // Suspend the agent so that it repairs nothing meanwhile.
        machine.signal("SIGSTOP");
        try {
          await rig.in(machine.fabric, "nft", "flush ruleset");
          const probes = ["data/near", "data/far"]
            .flatMap(addressesOf)
            .map((to) => rig.in(web.networkNamespace, "busybox", "ping", "-c1", "-W1", `${to}`));
          const ends = await Promise.allSettled(probes);
          expect(ends.map(({ status }) => status)).toEqual(ends.map(() => "rejected"));
        } finally {
          machine.signal("SIGCONT");
        }
        await waitFor("the gate is open", async () =>
          (await rig.in(machine.fabric, "nft", "list tables")).includes("-gate") ? true : undefined,
        );
        expect(Object.keys(await caller.request("again"))[0]).toStartWith("db ");
        expect(await reach("shop/web", "shop/db")).toEqual(["db"]);
        expect(await reach("shop/web", "data/near", ["tcp"])).toEqual(["ECONNREFUSED"]);
      },
    );

    test("the gateway does proxy ARP for other replicas, which a unikernel without routes needs", async () => {
      const { networkNamespace } = defined(endpoints.get("shop/web"), "an endpoint");
      for (const name of ["shop/db", "data/near"]) {
        const { ipv4 } = defined(endpoints.get(name)?.network, "an address");
        const { ipv4: source } = defined(endpoints.get("shop/web")?.network, "an address");
        const arping = ["busybox", "arping", "-f", "-w", "20", "-I", "eth0", "-s", source, ipv4];
        expect(await rig.in(networkNamespace, ...arping)).toContain(`reply from ${ipv4}`);
      }
      expect(await reach("shop/web", "data/near", ["tcp"])).toEqual(["ECONNREFUSED"]);
    });

    test("rules stay in force while the agent is down and after it restarts", async () => {
      const machine = defined(rig.machines[1], "a machine");
      await machine.kill();
      expect(await reach("shop/web", "data/far", ["tcp"])).toEqual(["ECONNREFUSED"]);
      await machine.fabricCall("list");
      await machine.join();
      expect(await reach("shop/web", "data/far", ["tcp"])).toEqual(["ECONNREFUSED"]);
      expect(await reach("shop/web", "shop/db", ["tcp"])).toEqual(["db"]);
    });

    test.if(encryption === "auto")(
      "a restarted agent keeps the allowed ports until it sets others",
      async () => {
        const machine = defined(rig.machines[0], "a machine");
        await allowPorts("data/near", 80, 80);
        await machine.kill();
        await machine.fabricCall("list");
        await machine.join();
        expect(await reach("ops/mon", "data/near", ["tcp"])).toEqual(["near"]);
        await allowPorts("data/near", 80, 80);
        await allowPorts("data/near", 85, 95);
        await machine.overlayCall("settled");
        expect(await reach("ops/mon", "data/near", ["tcp"])).toEqual(["ECONNREFUSED"]);
      },
    );
  },
);
