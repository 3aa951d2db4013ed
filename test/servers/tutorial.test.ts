/** Runs the commands of docs/start/install.md word for word, over ssh, on three bare Debian 13 systems. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { version } from "../../package.json";
import { defined } from "../../src/model/assert.ts";
import { mustRun } from "../e2e/binary.ts";
import { canRun } from "../integration/machine-needs.ts";
import { tutorialBlocks, untilAllAlive } from "./rig/install.ts";
import { currentPackage } from "./rig/packages.ts";
import { Rig, rigPrograms } from "./rig/rig.ts";

describe.skipIf(!canRun("the install tutorial", rigPrograms))("the install tutorial", () => {
  const blocks = tutorialBlocks();
  const unused = new Set([...blocks.values()].flat());
  let rig: Rig;

  function block(heading: string, index = 0): string {
    const text = defined(blocks.get(heading)?.[index], `block ${index + 1} of "${heading}"`);
    unused.delete(text);
    return text;
  }

  beforeAll(async () => {
    const file = await currentPackage();
    rig = await Rig.up(3, "bare");
    await rig.each((system) => system.upload(file));
  });

  afterAll(() => rig?.down());

  test("the systems have no failed unit, and their network has no route out", async () => {
    expect(await rig.system("n1").ssh("systemctl --failed --no-legend")).toBe("");
    expect(await mustRun(rig.switch.command("ip", "route"))).toMatch(/^\S+\/24 dev bridge0 .*\n$/);
  });

  test("apt installs the package with its dependencies", async () => {
    for (const out of await rig.each((system) => system.ssh(block("Install the package"))))
      expect(out.trim().split("\n").at(-1)).toContain(version);
  });

  test("doctor passes with ufw and without it", async () => {
    const n1 = rig.system("n1");
    await n1.ssh("apt-get install -y ufw; ufw allow 22/tcp; ufw --force enable");
    await n1.ssh(block("Open the firewall"));
    for (const out of await rig.each((system) => system.ssh(block("Check the machine"))))
      expect(out).not.toMatch(/ufw (route )?allow/);
  });

  test("the machines form one fleet", async () => {
    // The systems share the host's kernel, which may lack WireGuard.
    await rig.each((system) => system.ssh("apt-get install -y wireguard-go"));
    await rig.system("n1").ssh(block("Start", 0));
    const token = (await rig.system("n1").until(block("Start", 1))).trim();
    for (const system of rig.systems.slice(1)) await system.ssh(block("Start", 2).replace("TOKEN", token));
    await untilAllAlive(rig);
    expect((await rig.system("n3").ssh(block("Start", 3))).match(/\balive\b/g)).toHaveLength(3);
  });

  test("a machine rejoins after a reboot", async () => {
    const n1 = rig.system("n1");
    await n1.reboot();
    await untilAllAlive(rig);
    expect(JSON.parse(await n1.ssh("journalctl --list-boots --output json"))).toHaveLength(2);
    expect(await n1.timeouts()).toEqual([]);
  });

  test("the last commands remove Muster from a machine", async () => {
    const n3 = rig.system("n3");
    await n3.ssh(block("Stop and remove"), "y\n");
    expect(existsSync(n3.path("/var/lib/muster"))).toBe(false);
    expect(await n3.ssh("ps -eo args; nft list tables; ip link; systemctl list-units")).not.toMatch(
      /muster|mstr-/,
    );
  });

  test("the tests above run every block but the package's build", () => {
    expect([...unused]).toEqual([expect.stringMatching(/^\.\/check\.sh package /)]);
  });
});
