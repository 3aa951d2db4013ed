/** Tests of host fabric repair, which undoes external changes. */
import { afterEach, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { machineLink, replicaLink } from "../../src/adapters/fabrics/host/kernel-names.ts";
import type { PortSpec } from "../../src/model/deployment/spec.ts";
import type { Endpoint } from "../../src/ports/fabric.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { makeFabricRig, run, type FabricRig } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { NetworkParties } from "./network-parties.ts";
import { shortTimerClock } from "./short-timer-clock.ts";

const addressOf = (last: number): string => `fd12:3456:789a:bcde:f012:3456:0:${last.toString(16)}`;
const web: PortSpec = { container: 80, published: 18080, protocol: "tcp" };

describe.if(canRun("host fabric repair", networkPrograms))("host fabric repair", () => {
  let rig: FabricRig;
  let parties: NetworkParties;
  const attach = (id: string, last: number, ports: readonly PortSpec[] = []): Promise<Endpoint> =>
    rig.fabric.attach({ id, owner: `shop/${id}`, ipv6: addressOf(last), ports });

  beforeEach(async () => {
    rig = await makeFabricRig(shortTimerClock(100));
    parties = new NetworkParties();
  });
  afterEach(async () => {
    await parties.dispose();
    await rig.dispose();
  });

  test("a host firewall that drops everything does not block traffic between a node's replicas", async () => {
    const [a, b] = [await attach("a", 1), await attach("b", 2)];
    await parties.serve(a.networkNamespace, 80, "a");
    const chains = ["input", "forward"].map(
      (hook) => `chain ${hook} { type filter hook ${hook} priority 0; policy drop; }`,
    );
    await run("nft", `table inet wall { ${chains.join("; ")}; }`);
    for (const protocol of ["tcp", "udp"] as const)
      for (const address of [a.ipv4, a.ipv6])
        expect(await parties.request(b.networkNamespace, protocol, address, 80)).toStartWith("a ");
  });

  test("an external change during a repair is undone by the next cycle, and the comparisons then stop", async () => {
    await attach("a", 1);
    const { managed } = rig.fabric;
    const link = machineLink(rig.options.key);
    const addresses = () => run("ip", "-4", "-o", "address", "show", "dev", link);
    const before = await addresses();
    const damage = () => run("ip", "address", "delete", "169.254.1.1/32", "dev", link);
    const pending = [damage];
    await managed.upkeep.run(async () => {
      await damage();
      // An extension is repaired after the addresses, and before the routes.
      managed.register({
        repair: async () => {
          await pending.pop()?.();
          return [];
        },
        mtuBytes: () => undefined,
        replicasChanged: async () => {},
        applyAccess: async () => {},
        close: async () => {},
      });
    });
    await managed.upkeep.reconcile();
    await managed.upkeep.reconcile();
    expect(pending).toEqual([]);
    expect(await addresses()).toBe(before);
    using comparisons = spyOn(managed.kernel().wiring, "repair");
    await waitFor("a cycle compares no routes", async () => {
      comparisons.mockClear();
      await managed.upkeep.reconcile();
      return comparisons.mock.calls.length === 0;
    });
  });

  test.each([
    ["the order of the IPv4 addresses", "address delete 169.254.1.2/32", "-4 -o address show"],
    ["the source of the IPv6 routes", "-6 address flush scope global", "-6 route show proto static"],
  ])("the repair of an address also restores %s", async (_, damage, query) => {
    await attach("a", 1);
    const ip = (words: string) => run("ip", ...words.split(" "), "dev", machineLink(rig.options.key));
    const before = await ip(query);
    await ip(damage);
    await waitFor("the link is as before", async () => {
      const after = await ip(query);
      return after === before || notYet(after);
    });
  });

  test("external changes are repaired automatically, on the host and in the fabric", async () => {
    const { key, statePath } = rig.options;
    const [a, b] = [await attach("a", 1, [web]), await attach("b", 2)];
    await parties.serve(a.networkNamespace, 80, "a");
    const inFabric = (...command: readonly string[]) =>
      run("nsenter", `--net=${join(statePath, "fabric")}`, ...command);
    const works = async (): Promise<true | undefined> => {
      const answers = await Promise.all([
        parties.requestBriefly(b.networkNamespace, "tcp", a.ipv4, 80),
        parties.requestBriefly(b.networkNamespace, "tcp", a.ipv6, 80),
        parties.requestBriefly(undefined, "tcp", a.ipv4, 80),
        parties.requestBriefly(undefined, "tcp", a.ipv6, 80),
        parties.requestBriefly(undefined, "tcp", "127.0.0.1", 18080),
        parties.requestBriefly(undefined, "tcp", "::1", 18080),
      ]);
      return answers.every((answer) => answer?.startsWith("a ") === true) ? true : undefined;
    };
    await waitFor("the replica is reached", works);
    const damages = [
      () => run("ip", "link", "delete", machineLink(key)),
      () => run("ip", "link", "set", machineLink(key), "down"),
      () => run("ip", "address", "flush", "dev", machineLink(key)),
      () => run("ip", "route", "flush", "dev", machineLink(key)),
      () => run("ip", "-6", "route", "flush", "dev", machineLink(key)),
      () => run("nft", "flush", "ruleset"),
      // These are applied together, because each waits for a periodic check. No link or route event announces
      // them.
      async () => {
        writeFileSync("/proc/sys/net/ipv4/ip_forward", "0");
        writeFileSync(`/proc/sys/net/ipv4/conf/${machineLink(key)}/route_localnet`, "0");
        await inFabric("sh", "-c", "echo 0 >/proc/sys/net/ipv4/ip_forward");
      },
      () => inFabric("nft", "flush", "ruleset"),
      () => inFabric("ip", "link", "delete", replicaLink(key, "a")),
      () => inFabric("ip", "link", "set", replicaLink(key, "a"), "down"),
      () => inFabric("ip", "-6", "route", "flush", "dev", replicaLink(key, "a")),
      () => inFabric("ip", "route", "flush", "table", "all"),
    ];
    for (const damage of damages) {
      await damage();
      await waitFor(`everything is repaired after ${String(damage)}`, works);
    }
    expect(readFileSync("/proc/sys/net/ipv4/ip_forward", "utf8")).toBe("1\n");
  });
});
