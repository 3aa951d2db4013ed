/** Tests of a stolen machine: the others rotate their keys under load, and it is locked out. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import type { StatusView } from "../../src/model/views.ts";
import { waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { drainOnTerm, Requests } from "./requests.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const port = 8080;
const server = ["sh", "-c", `httpd -p 80 -h /etc; ${drainOnTerm}; while :; do sleep 1 & wait $!; done`];

describe.skipIf(missing.length > 0)("a machine that never comes back", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.up("forg", 4);
  });
  afterAll(async () => fleet?.down());

  test("no request fails during key rotation, an offline member rejoins automatically, and the forgotten machine cannot", async () => {
    const web = {
      ...{ name: "web", image: fleet.image, replicas: 4, ports: [`${port}:80`], command: server },
      // Without this probe, a replacement replica gets connections before it listens.
      probes: { readiness: { tcp: 80, period: "1s" } },
    };
    const applied = await fleet.withInput("n1", JSON.stringify(web), "apply", "-f", "-", "--wait");
    expect(applied).toMatchObject({ code: 0 });
    const mounts = [{ volume: "data", target: "/data", perReplica: true }];
    const store = JSON.stringify({ name: "store", image: fleet.image, replicas: 4, mounts });
    expect(await fleet.withInput("n1", store, "apply", "-f", "-", "--wait")).toMatchObject({ code: 0 });
    for (const machine of ["n3", "n4"]) {
      await fleet.lab("kill", machine);
      await fleet.untilDead("n1", machine);
    }
    // The leader may count the replica of n4 for a moment longer, so the containers are counted too.
    await fleet.untilExactly("n1", "web", 4);
    const addresses = (await fleet.status())
      .slice(0, 2)
      .map(({ address }) => `http://${address}:${port}/passwd`);
    const requests = new Requests(fleet, addresses);
    try {
      await fleet.text("n2", "node", "forget", "n3", "--yes");
      await fleet.lab("start", "n4");
      // Datagrams with the old key are accepted for 10 s.
      await Bun.sleep(11_000);
    } finally {
      await requests.end();
    }
    const { answered, failures } = await requests.end();
    expect(failures).toEqual([]);
    expect(answered).toBeGreaterThanOrEqual(100);
    await fleet.untilExactly("n1", "store", 4);

    await fleet.lab("start", "n3");
    await waitFor(
      "n3 reports why it is rejected",
      async () => (await fleet.json<StatusView>("n3", "status")).refusal !== undefined,
    );
    expect((await fleet.json<StatusView>("n3", "status")).refusal).toContain("the fleet has forgotten n3");
    const staying = ["n1", "n2", "n4"];
    for (const machine of staying) await fleet.untilListed(machine, staying);
  });
});
