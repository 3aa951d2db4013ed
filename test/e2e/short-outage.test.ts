/** A program that needs 20 s to start keeps its process and its clients through a short outage of its machine. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { addressOf, IngressLab, missingForIngress } from "./ingress-lab.ts";

const missing = missingForIngress();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const host = "slow.test";

describe.if(isLong && missing.length === 0)("a replica that starts slowly", () => {
  let lab: IngressLab;
  const replicas = () => lab.fleet.containers("slow").map(({ machine, pids }) => ({ machine, pid: pids[0] }));

  beforeAll(async () => {
    lab = await IngressLab.up("short-outage", 3, { productionTimers: false });
    const { image } = lab.fleet;
    await Promise.all([lab.pushProxy(), lab.point(host)]);
    await lab.fleet.text("n1", "add", "ingress", "mail=ann@example.org", ...lab.authorityParameters);
    await lab.apply({ name: "client", image, place: { everywhere: true } });
    await lab.apply({
      name: "slow",
      image,
      command: ["sh", "-c", "sleep 20; mkdir /www; echo served >/www/index.html; exec httpd -f -h /www"],
      stopTimeout: "1s",
      ports: ["8080:80"],
      probes: { readiness: { http: "80/", period: "5s" } },
      programs: { entrance: [{ host, port: 80 }] },
    });
    await lab.untilServed(host);
  });
  afterAll(async () => lab?.down());

  /** Waits until the published port, the ingress and the DNS name lead to a replica from every machine. */
  async function untilServed(): Promise<void> {
    for (const { machine, replica } of lab.fleet.containers("client"))
      await waitFor(`the clients on ${machine} are served`, async () => {
        const responses = await Promise.all([
          lab.curl(`http://${addressOf(machine)}:8080/`),
          lab.curlAt(machine, `https://${host}/`),
          lab.fleet.on(machine, "exec", `client/${replica}`, "--", "wget", "-qO-", "http://slow/"),
        ]);
        return responses.every(({ out }) => out === "served\n") || notYet(JSON.stringify(responses));
      });
  }

  // The third outage would move the replica off its machine.
  test.each([
    ["cut", "heal"],
    ["kill-agent", "start-agent"],
  ])("stays after lab %s, and its replacement is cancelled", async (fault, repair) => {
    const { fleet } = lab;
    const original = defined(replicas()[0], "a replica");
    await fleet.lab(fault, original.machine);
    await waitFor("a replacement runs", () => replicas().length === 2);
    await fleet.lab(repair, ...(repair === "heal" ? [] : [original.machine]));
    await fleet.untilAllAlive();
    await fleet.untilExactly("n1", "slow", 1);
    await fleet.untilExactly("n1", "client", 3);
    await untilServed();
    expect(replicas()).toEqual([original]);
    expect(await fleet.text("n1", "events", "slow")).toMatch(/ cancelled .*(original|older) replica/);
  });
});
