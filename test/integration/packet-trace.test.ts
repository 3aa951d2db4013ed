/** Tests of packet tracing on the real kernel: the trace locates whatever blocks a packet. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { tunnelDefaults } from "../../src/adapters/fabrics/host/tunnel/tunnel.ts";
import { nodeAddress, serviceAddress } from "../../src/model/network/address.ts";
import { defined } from "../../src/model/assert.ts";
import type { Endpoint } from "../../src/ports/fabric.ts";
import type { OverlayReplica } from "../../src/ports/overlay.ts";
import type { PacketTraceRequest } from "../../src/ports/overlay.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { deployment, fleetPrefix, OverlayRig, type OverlayMachine } from "./overlay-rig.ts";

describe.if(canRun("packet tracing", networkPrograms))("a packet trace", () => {
  let rig: OverlayRig;
  let [near, far]: readonly OverlayMachine[] = [];
  let [sender, receiver]: readonly Endpoint[] = [];
  let service = { ipv4: "", ipv6: serviceAddress(fleetPrefix, deployment) };

  beforeAll(async () => {
    rig = await OverlayRig.make();
    [near, far] = rig.machines;
    for (const machine of rig.machines) await machine.join();
    const replicas: OverlayReplica[] = [];
    for (const [replica, machine] of [near, far].entries()) {
      const endpoint = defined(await machine?.attach(replica), "a replica");
      const { ipv6, ipv4 } = endpoint;
      replicas.push({ replica, node: machine?.node ?? "", ipv6, ipv4 });
      if (replica === 0) sender = endpoint;
      else receiver = endpoint;
      await rig.serve(endpoint.networkNamespace, 80, `r${replica}`);
    }
    const [ipv4 = ""] = await rig.connect(replicas);
    service = { ...service, ipv4 };
  });
  afterAll(async () => {
    await rig?.dispose();
  });

  /** Returns the steps that the packet reaches, with the reason if one blocks it. */
  const follow = async (
    machine: OverlayMachine | undefined,
    question: PacketTraceRequest,
  ): Promise<string[]> => {
    const steps = await machine?.overlayCall("trace", question);
    if (!Array.isArray(steps)) throw new Error("no steps");
    return steps.map(({ at, passes, detail }) => (passes === true ? String(at) : `${at}: ${detail}`));
  };
  const leaving = (): Promise<string[]> =>
    follow(near, { part: "leaving", from: sender, to: target(), service });
  const target = () => ({
    node: far?.node ?? "",
    ipv6: receiver?.ipv6 ?? "",
    ipv4: receiver?.ipv4 ?? "",
  });
  const arriving = (number: number): Promise<string[]> =>
    follow(far, {
      part: "arriving",
      to: defined(receiver, "a replica"),
      port: { number, protocol: "tcp" },
    });

  test("reaches the program, as does a real packet", async () => {
    expect(await leaving()).toEqual(["interface", "service", "fabric", "tunnel"]);
    expect(await arriving(80)).toEqual(["fabric", "interface", "program"]);
    for (const protocol of ["tcp", "udp"] as const)
      expect(
        await follow(near, { part: "whole", from: sender, to: target(), port: { number: 80, protocol } }),
      ).toEqual(["way"]);
    expect(await follow(near, { part: "leaving", from: undefined, to: target() })).toEqual([
      "machine",
      "fabric",
      "tunnel",
    ]);
    expect(await arriving(81)).toEqual(["fabric", "interface", "program: nothing listens on port 81/tcp"]);
  });

  test("reaches a replica's own published port on another machine, and is refused at an unused port", async () => {
    const { node } = defined(rig.machines[2], "a third machine");
    const to = { node, ipv6: nodeAddress(fleetPrefix, node, "machine") };
    const whole = (number: number) =>
      follow(near, { part: "whole", from: sender, to, port: { number, protocol: "tcp" } });
    await follow(near, { part: "leaving", from: sender, to });
    // The service has two replicas, so some connections return to the sender.
    for (let round = 0; round < 12; round += 1) expect(await whole(8_080)).toEqual(["way"]);
    expect(await whole(8_081)).toEqual(["way: TCP connection: fd77::3 refused"]);
    const unused = { part: "whole", from: sender, to, port: { number: 8_081, protocol: "tcp" } } as const;
    expect(await near?.overlayCall("trace", unused)).toMatchObject([{ isRefused: true }]);
  });

  test("stops at a firewall between machines, and the receiver reports whether packets arrive", async () => {
    const machine = far?.namespace ?? "";
    const rules = `table inet shut { chain in { type filter hook input priority 0; udp dport ${tunnelDefaults.port} drop; }; }`;
    const heard = async (by: OverlayMachine | undefined, from: OverlayMachine | undefined) => {
      const [steps] = await Promise.all([
        follow(by, { part: "tunnel", from: from?.node ?? "" }),
        from?.overlayCall("trace", {
          part: "leaving",
          to: { ...target(), node: by?.node, ipv6: (by === far ? receiver : sender)?.ipv6 },
        }),
      ]);
      return steps;
    };
    await rig.in(machine, "nft", rules);
    expect((await leaving()).slice(-1)).toEqual([expect.stringContaining("tunnel: no reply from")]);
    expect(await heard(far, near)).toEqual(["tunnel: no packets from the other machine arrive here"]);
    // One process listens for 1.5 s, and on a busy machine the other may send before or after that time.
    await waitFor("the near machine receives packets from the far one", async () => {
      const steps = await heard(near, far);
      return Bun.deepEquals(steps, ["tunnel"]) || notYet(steps.join());
    });
    await rig.in(machine, "nft", "delete", "table", "inet", "shut");
    expect(await leaving()).toHaveLength(4);
  });

  test("stops at a rule that only a real packet hits, and at an interface that is down", async () => {
    const inside = receiver?.networkNamespace ?? "";
    const whole = {
      part: "whole",
      from: sender,
      to: target(),
      port: { number: 80, protocol: "tcp" },
    } as const;
    await rig.in(
      inside,
      "nft",
      "table inet shut { chain in { type filter hook input priority 0; tcp dport 80 drop; }; }",
    );
    expect(await arriving(80)).toHaveLength(3);
    expect(await follow(near, whole)).toEqual([expect.stringContaining("IPv4 timed out")]);
    await rig.in(inside, "ip", "link", "set", "eth0", "down");
    expect(await arriving(80)).toEqual(["fabric", "interface: eth0 is down"]);
  });
});
