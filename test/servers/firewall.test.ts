/** Runs the firewall advice of `doctor` word for word, on two Debian 13 systems with Docker and ufw. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import type { Finding } from "../../src/doctor/finding.ts";
import { run } from "../e2e/binary.ts";
import { canRun } from "../integration/machine-needs.ts";
import { waitFor } from "../wait-for.ts";
import { installPackage, startFleet, untilAllAlive } from "./rig/install.ts";
import { currentPackage } from "./rig/packages.ts";
import { deployRecorder, recorderPort, untilReplicated } from "./rig/recorder.ts";
import { Rig, rigPrograms } from "./rig/rig.ts";
import type { System } from "./rig/system.ts";

const firewallChecks = ["firewall", "arrivals", "machines", "copy-links"];
const forwardPolicy = "iptables -S FORWARD | grep '^-P'";

async function blockages(system: System): Promise<readonly Finding[]> {
  const { findings }: { findings: readonly Finding[] } = JSON.parse(
    (await system.trySsh("muster doctor --json")).out,
  );
  return findings.filter(({ check, status }) => firewallChecks.includes(check) && status !== "ok");
}

/** Runs the commands in the advice, which are its lines after the first. */
async function followAdvice(system: System): Promise<void> {
  const commands = (await blockages(system)).flatMap(({ advice = "" }) => advice.split("\n").slice(1));
  await system.ssh(commands.join("\n"));
}

describe.skipIf(!canRun("firewall advice", rigPrograms))("firewall advice", () => {
  let rig: Rig;

  async function isPublished({ address }: System): Promise<boolean> {
    const url = `http://${address}:${recorderPort}/record`;
    return (
      (await run(rig.switch.command("curl", "--noproxy", "*", "--fail", "--max-time", "3", url))).code === 0
    );
  }

  async function expectOpen(system: System): Promise<void> {
    await untilAllAlive(rig);
    await untilReplicated(rig);
    await waitFor(`the published port of ${system.name} responds`, () => isPublished(system));
    expect(await blockages(system)).toEqual([]);
  }

  beforeAll(async () => {
    const file = await currentPackage();
    rig = await Rig.up(2);
    await rig.each((system) => installPackage(system, file));
    await startFleet(rig);
    await deployRecorder(rig);
    await untilReplicated(rig);
  });

  afterAll(() => rig?.down());

  describe("beside Docker", () => {
    test("doctor reports the policy of a Docker that started first", async () => {
      for (const system of rig.systems) {
        expect(await system.ssh(forwardPolicy)).toContain("DROP");
        expect(await isPublished(system)).toBe(false);
        expect(await blockages(system)).toMatchObject([{ check: "firewall" }]);
      }
    });

    test("the advice opens the published port", async () => {
      await followAdvice(rig.system("n1"));
      await expectOpen(rig.system("n1"));
    });

    test("the rules survive a reboot in which Docker starts first", async () => {
      const n1 = rig.system("n1");
      await n1.reboot("systemctl disable muster; reboot");
      expect(await n1.ssh(forwardPolicy)).toContain("DROP");
      await n1.ssh("systemctl enable --now muster; systemctl restart docker");
      await expectOpen(n1);
    });

    test("a boot with both services enabled needs no rule, even if the user starts Muster after Docker", async () => {
      const n2 = rig.system("n2");
      await n2.ssh("printf '[Unit]\\nAfter=docker.service\\n' | systemctl edit --stdin muster");
      await n2.reboot();
      expect(await n2.ssh(`systemctl is-active docker; ${forwardPolicy}`)).toContain("ACCEPT");
      await expectOpen(n2);
      // The guard has no exception for IPv4, although the drop-in enabled forwarding before the agent started.
      expect(await n2.ssh("nft list table inet muster-routing")).not.toContain("nfproto");
    });

    test("Docker and containerd stop only after Muster's containers", async () => {
      const journal = await rig.system("n2").ssh("journalctl --boot -1 --output cat _PID=1");
      expect(journal).toMatch(
        /Stopped muster-halt-.*Stopping docker\.service.*Stopping containerd\.service/s,
      );
    });

    test("the published port returns after nftables.service has flushed all rules", async () => {
      await rig.system("n2").ssh("systemctl restart nftables");
      await expectOpen(rig.system("n2"));
    });
  });

  describe("with ufw", () => {
    let secondary: System;

    test("doctor reports a blocked link to a second copy", async () => {
      const primary = await untilReplicated(rig);
      secondary = rig.system(primary.name === "n1" ? "n2" : "n1");
      // The reboot ends the established link, which ufw would let pass.
      await secondary.reboot(
        "ufw allow 22/tcp; ufw allow 7440; ufw allow 7441,51820/udp; ufw --force enable; reboot",
      );
      await untilAllAlive(rig);
      await waitFor("the test connection fails", async () =>
        (await blockages(primary)).some(({ check }) => check === "copy-links"),
      );
      expect(JSON.stringify(await blockages(secondary))).toContain("10809");
      expect(await primary.ssh("muster ps")).toContain("one current copy");
    });

    test("the advice lets the copy sync", async () => {
      await followAdvice(secondary);
      await rig.each(expectOpen);
    });

    test("the rules survive a reload and a reboot", async () => {
      await secondary.ssh("ufw reload");
      await expectOpen(secondary);
      await secondary.reboot();
      expect(await secondary.ssh("ufw status")).toContain("Status: active");
      await rig.each(expectOpen);
    });
  });
});
