/** Tests of real agents with partial views. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { loadIdentity } from "../../src/node/identity/identity.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet, stretchedTimers } from "./fleet.ts";
import { drainOnTerm } from "./requests.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

let fleet: Fleet;
const identityOf = (machine: string) => loadIdentity(fleet.dataDirectory(machine));

describe.skipIf(missing.length > 0)("the view size", () => {
  beforeAll(async () => {
    fleet = await Fleet.up("view", 2, { viewSize: 10 });
  });
  afterAll(async () => fleet?.down());

  /** Starts an agent without the lab's settings, and returns its output or its error. */
  const up = (machine: string, flags: readonly string[]): Promise<string> =>
    fleet
      .lab(
        ...["exec", machine, "--", "muster", "up", "--detach", "--config", "/dev/null", "--name", machine],
        ...["--encryption", "off"],
        ...[
          "--data-dir",
          fleet.dataDirectory(machine),
          "--cgroup-parent",
          `/muster-${fleet.name}/${machine}`,
        ],
        ...flags,
      )
      .catch(String);
  const erase = async (machine: string): Promise<void> => {
    await fleet.lab("kill-agent", machine);
    for (const name of ["identity", "muster.db", "muster.db-wal"])
      rmSync(join(fleet.dataDirectory(machine), name), { recursive: true, force: true });
  };
  const invite = async () => ["--invite", (await fleet.text("n1", "invite", "--token")).trim()];

  test("a joining machine gets the size from the fleet, and cannot choose another", async () => {
    await erase("n2");
    const joining = await invite();
    expect(await up("n2", [...joining, "--view-size", "9"])).toContain("even number from 10 to 256");
    expect(await up("n2", [...joining, "--view-size", "48"])).toContain("created with the view size 10");
    expect(await identityOf("n2")).toBeUndefined();
    await up("n2", joining);
    expect(await fleet.client("n2").status()).toMatchObject({ view: { size: 10 } });
  });

  test.if(isLong)(
    "a restore keeps the size, and a restore with another size excludes former machines",
    async () => {
      const file = join(fleet.directory, "fleet.backup");
      await Bun.write(`${file}.passphrase`, "correct horse");
      const source = [file, "--passphrase-file", `${file}.passphrase`];
      await fleet.text("n1", "backup", ...source, "--data-dir", fleet.dataDirectory("n1"));
      await fleet.lab("kill-agent", "n2");
      for (const size of [10, 12]) {
        await erase("n1");
        await up("n1", ["--restore", ...source, ...(size === 10 ? [] : [`--view-size=${size}`])]);
        expect(await fleet.client("n1").status()).toMatchObject({ view: { size } });
      }
      expect(await up("n2", await invite())).toContain("restored with another view size");
    },
  );
});

describe.skipIf(missing.length > 0 || !isLong)("24 machines with a view size of 10", () => {
  /** The machines in the order of their IDs. The servers are in the first four, and the client is opposite. */
  let ring: readonly string[] = [];
  const at = (index: number): string => defined(ring[index], "a machine");
  const apply = async (manifest: object): Promise<void> => {
    const text = JSON.stringify({ image: fleet.image, ...manifest });
    expect(await fleet.withInput(at(18), text, "apply", "-f", "-", "--wait")).toMatchObject({ code: 0 });
  };
  const web = (version: string) => ({
    ...{ name: "web", replicas: 3, ports: ["80"], place: { on: ["role=web"] } },
    command: [
      "sh",
      "-c",
      `echo ${version} >/version; echo serving ${version}; httpd -p 80 -h /; ${drainOnTerm}; while :; do sleep 1 & wait $!; done`,
    ],
    probes: { readiness: { tcp: 80, period: "1s" } },
  });
  const responses = async () => (await fleet.text(at(8), "logs", "client")).match(/got \S+/g) ?? [];

  /** Waits for `count` consecutive responses of a version, and returns all responses since `from`. */
  const untilServed = (version: string, from: number, count = 20): Promise<readonly string[]> =>
    waitFor(`the client gets ${version}`, async () => {
      const lines = (await responses()).slice(from);
      const last = lines.slice(-count);
      return last.filter((line) => line === `got ${version}`).length === count ? lines : notYet(last.join());
    });

  beforeAll(async () => {
    fleet = await Fleet.up("huge", 24, { viewSize: 10, flags: stretchedTimers });
    ring = (await fleet.nodes("n1")).toSorted((a, b) => (a.id < b.id ? -1 : 1)).map(({ name }) => name);
  });
  afterAll(async () => fleet?.down());

  test("a request by name and logs work between machines that did not know each other", async () => {
    await waitFor("the client's machine knows only its neighbours", async () => {
      const { view } = await fleet.client(at(14)).status();
      return (view?.members ?? Infinity) <= 13 || notYet(JSON.stringify(view));
    });
    for (const machine of ring.slice(0, 4)) await fleet.text(at(18), "node", "label", machine, "role=web");
    await apply(web("v1"));
    const loop =
      "while :; do echo got $(busybox timeout 3 busybox wget -qO- http://web/version || echo nothing); sleep 0.1; done";
    await apply({ name: "client", place: { on: [`node=${at(14)}`] }, command: ["sh", "-c", loop] });
    expect(await untilServed("v1", 0)).not.toContain("got nothing");
    expect((await fleet.text(at(12), "logs", "web")).match(/serving v1/g)).toHaveLength(3);
  });

  test("no request fails during a rolling update", async () => {
    const { length } = await responses();
    await apply(web("v2"));
    expect(await untilServed("v2", length)).not.toContain("got nothing");
  });

  let killed = "";
  test("the replicas of a machine that loses power run again elsewhere", async () => {
    const holders = fleet.containers("web").map(({ machine }) => machine);
    const leader = await fleet.leader(at(12), "web");
    killed = holders.includes(leader) ? leader : defined(holders[0], "a holder");
    await fleet.lab("kill", killed);
    const killedAt = performance.now();
    await fleet.untilExactly(at(12), "web", 3);
    console.log(`the replicas ran again after ${Math.round(performance.now() - killedAt)} ms`);
    await untilServed("v2", (await responses()).length);
  });

  test("node forget locks the machine out without a failed request, and a machine that was off returns", async () => {
    const away = at(21);
    await fleet.lab("kill", away);
    for (const machine of [killed, away]) await fleet.untilDead(at(12), machine);
    const { length } = await responses();
    const logs = (await fleet.status()).filter(({ power }) => power === "on").map(({ log }) => log);
    const sizes = logs.map((log) => Bun.file(log).size);
    expect(await fleet.json(at(12), "node", "forget", killed, "--yes")).toMatchObject({ untold: [away] });
    // This many requests outlast the 10 s for which the old datagram key is accepted.
    expect(await untilServed("v2", length, 150)).not.toContain("got nothing");
    const texts = await Promise.all(logs.map((log, index) => Bun.file(log).slice(sizes[index]).text()));
    const deaths = texts.join("").match(/.*member is dead.*/g) ?? [];
    expect(deaths.filter((line) => ![killed, away].some((name) => line.includes(`"${name}"`)))).toEqual([]);

    for (const machine of [away, killed]) await fleet.lab("start", machine);
    const refusal = await waitFor("a refusal", async () => (await fleet.client(killed).status()).refusal);
    expect(refusal).toContain(`the fleet has forgotten ${killed}`);
    const staying = ring.filter((machine) => machine !== killed).toSorted();
    for (const machine of [at(12), away]) await fleet.untilListed(machine, staying);
    for (const machine of ring)
      expect((await identityOf(machine))?.chain.changes).toHaveLength(machine === killed ? 0 : 1);
  });
});
