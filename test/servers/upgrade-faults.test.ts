/** `muster node upgrade` with faults, on three systems under load. Each test continues with the fleet of the test before it. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { version } from "../../package.json";
import type { NodeView } from "../../src/model/views.ts";
import { mustRun } from "../e2e/binary.ts";
import { canRun } from "../integration/machine-needs.ts";
import { baseRelease } from "../releases/releases.ts";
import { waitFor } from "../wait-for.ts";
import { currentPackage } from "./rig/packages.ts";
import { Rig, rigPrograms } from "./rig/rig.ts";
import { startOldFleet, UpgradeRun } from "./workload/upgrade.ts";
import { Workload } from "./workload/workload.ts";

/** sed scripts for the package's muster.service. */
const faults = {
  "does not start": "s/^ExecStart=.*/& --no-such-flag/",
  "exits soon after its start": "/^ExecStart=/a RuntimeMaxSec=10",
};

describe.skipIf(!canRun("node upgrade", rigPrograms))("node upgrade", () => {
  let rig: Rig;
  let workload: Workload;
  let file: string;
  let sinceMs: number;

  beforeAll(async () => {
    file = await currentPackage();
    rig = await Rig.up(3);
    await startOldFleet(rig, file);
    workload = await Workload.start(rig);
  });

  afterAll(() => rig?.down());

  beforeEach(() => void (sinceMs = Date.now()));

  afterEach(async () => {
    console.log(workload.summary(sinceMs));
    expect(await workload.problems(sinceMs)).toEqual([]);
  });

  async function faultyPackage(edit: string): Promise<string> {
    const script = `dpkg-deb --raw-extract "$0" "$1"
find "$1" -name muster.service -exec sed -i "$2" {} +
sed -i 's/^Version: .*/&+faulty/' "$1/DEBIAN/control"
dpkg-deb -Znone --build "$1"
rm -r "$1"`;
    await mustRun(["sh", "-ec", script, file, join(rig.directory, "faulty"), edit]);
    return join(rig.directory, "faulty.deb");
  }

  /** Also checks that the upgrade has left no label and no file. */
  async function expectAllOn(wanted: string): Promise<void> {
    await workload.untilHealthy();
    for (const system of rig.systems) {
      const nodes: readonly NodeView[] = JSON.parse(await system.ssh("muster nodes --json"));
      const node = nodes.find(({ name }) => name === system.name);
      expect(node?.version).toBe(wanted);
      expect(node?.labels).not.toHaveProperty("muster-upgrade");
      expect(await system.ssh("dpkg --audit; dpkg-query --show muster")).toBe(
        `muster\t${wanted.replace("-", "~")}\n`,
      );
      expect(await system.ssh("ls -A /var/lib /usr/bin")).not.toMatch(/muster-(upgrade|new|previous)/);
    }
  }

  test("a full disk on the last machine stops the upgrade before it changes the first", async () => {
    const n3 = rig.system("n3");
    await n3.ssh("mount --mkdir -t tmpfs -o size=1M tmpfs /var/lib/muster-upgrade");
    const upgrade = new UpgradeRun(rig, ["--package", file]);
    const code = await upgrade.exited;
    await n3.ssh("umount /var/lib/muster-upgrade; rmdir /var/lib/muster-upgrade");
    expect(code).toBe(1);
    expect(upgrade.output).toContain("No space left on device");
    await expectAllOn(baseRelease.version);
  });

  test.each(Object.entries(faults))("a machine whose new agent %s is rolled back", async (_, edit) => {
    const upgrade = new UpgradeRun(rig, ["--package", await faultyPackage(edit), "--reboot"]);
    expect(await upgrade.exited).toBe(1);
    expect(upgrade.output).toContain(`n1 is back on ${baseRelease.version}`);
    expect(upgrade.output).not.toContain("machine 2 of 3");
    await expectAllOn(baseRelease.version);
  });

  test("after broken connections and killed clients, a repeated run finishes with one reboot of each machine", async () => {
    const flags = ["--package", file, "--reboot"];
    const [n1, n2] = [rig.system("n1"), rig.system("n2")];
    const installing = "test -e /var/lib/muster-upgrade/previous.deb";
    const first = new UpgradeRun(rig, flags);
    await first.untilPrinted(/n1: installing/);
    await n1.until(installing);
    await n1.trySsh("kill $(ss -Htnp state established sport 22 | grep -oP 'pid=\\K\\d+')");
    for (const step of [/n1: waiting for ssh/, /n1: rebooting/, /n1 went from/, /n2: installing/])
      await first.untilPrinted(step);
    await n2.until(installing);
    await first.kill();

    const second = new UpgradeRun(rig, flags);
    for (const step of [/n2: continuing an unfinished upgrade/, /n2: rebooting/])
      await second.untilPrinted(step);
    await waitFor("n2 has shut down", () => n2.boots.length > 1);
    await second.kill();
    await n2.until("true");

    expect(await new UpgradeRun(rig, flags).exited).toBe(0);
    expect(rig.systems.map(({ boots }) => boots.length)).toEqual([2, 2, 2]);
    await expectAllOn(version);
  });

  test("in the upgraded fleet, a rollback on the primary's machine does not restart the database", async () => {
    const { primary } = await workload.untilHealthy();
    const before = await workload.databaseStart();
    const upgrade = new UpgradeRun(
      rig,
      ["--package", await faultyPackage(faults["does not start"])],
      [primary],
    );
    expect(await upgrade.exited).toBe(1);
    expect(upgrade.output).toContain(`${primary.name} is back on ${version}`);
    expect(upgrade.output).toMatch(/unknown option '--no-such-flag'.*Main process exited/s);
    await expectAllOn(version);
    expect(await workload.databaseStart()).toBe(before);
  });
});
