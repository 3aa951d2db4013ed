/** Muster's systemd units on two Debian 13 systems: where its processes live, and how a shutdown stops them. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { packRelease } from "../e2e/release-programs.ts";
import { canRun } from "../integration/machine-needs.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { installPackage, untilAllAlive } from "./rig/install.ts";
import { currentPackage } from "./rig/packages.ts";
import { deployRecorder, untilReplicated } from "./rig/recorder.ts";
import { Rig, rigPrograms } from "./rig/rig.ts";
import type { System } from "./rig/system.ts";

const helpers = ["conmon", "muster-guard", "nbdfuse", "qemu-storage-da", "sleep", "socat"];
const taskLimits = "systemctl show 'muster-*.scope' --property TasksMax --value | grep .";
const containerPid = "pgrep -ox httpd";

/** Waits until the helpers' scope has every kind of helper, and no session or service has any. */
async function untilHelpersCollected(system: System): Promise<void> {
  await waitFor("the helpers are in their scope", async () => {
    const table = await system.ssh(`ps -o comm=,unit:60= -C ${helpers},wireguard-go`);
    const isComplete = helpers.every((name) => new RegExp(`^${name} +muster-helpers-`, "m").test(table));
    return (isComplete && !/session-|\.service/.test(table)) || notYet(table);
  });
}

describe.skipIf(!canRun("Muster's systemd units", rigPrograms))("Muster's systemd units", () => {
  let rig: Rig;
  let file: string;

  /** Reboots the primary, and checks that `db` could write to its volume after `signal`. */
  async function expectOrderlyReboot(script: string, signal = "SIGUSR1"): Promise<System> {
    const primary = await untilReplicated(rig);
    await primary.until("muster exec db -- sh -c ': >/data/record; sync /data/record'");
    await primary.reboot(script);
    await untilAllAlive(rig);
    expect(await (await untilReplicated(rig)).until("muster exec db -- cat /data/record")).toStartWith(
      `${signal}\nstart\n`,
    );
    expect(await primary.timeouts()).toEqual([]);
    const journal = await primary.ssh("journalctl --boot -1 --output cat _PID=1");
    const shutdown = journal.slice(journal.lastIndexOf("Stopping muster-halt-"));
    const [before, after] = shutdown.split("Stopping systemd-networkd.service");
    expect(before).toContain("Stopped muster-halt-");
    expect(after).not.toMatch(/muster\S*\.(scope|service)/);
    if (signal === "SIGUSR1") expect(shutdown).not.toMatch(/Failed unmounting.*muster|muster-.*Failed with/);
    return primary;
  }

  beforeAll(async () => {
    file = await currentPackage();
    const previous = await packRelease();
    rig = await Rig.up(2);
    await rig.each(async (system) => {
      await system.ssh("systemctl mask --now docker docker.socket containerd; iptables -P FORWARD ACCEPT");
      await system.ssh("apt-get update; apt-get install -y wireguard-go");
      await installPackage(system, previous, { encryption: "on" });
    });
    const token = await rig.system("n1").ssh("muster up --detach >&2; muster invite --token");
    await rig.system("n2").ssh("cat >invite; muster up --detach --invite-file invite", token);
    await untilAllAlive(rig);
    await deployRecorder(rig);
  });

  afterAll(() => rig?.down());

  test("the service takes over the container and the helpers of a detached agent of the base release", async () => {
    const primary = await untilReplicated(rig);
    const pids = `${containerPid}; pgrep -x nbdfuse`;
    const before = await primary.ssh(pids);
    for (const system of rig.systems) {
      await system.ssh(`dpkg -i ${await system.upload(file)}; systemctl enable muster`);
      await system.ssh("muster down --keep; systemctl start muster");
      await untilAllAlive(rig);
    }
    await untilHelpersCollected(await untilReplicated(rig));
    expect(await primary.ssh(pids)).toBe(before);
    expect(await primary.ssh(taskLimits)).toBe("infinity\ninfinity\n");
  });

  test("a reboot stops the containers, then their volumes, and then the network", () =>
    expectOrderlyReboot("reboot"));

  test("new scopes have no task limit, and new helpers leave the service", async () => {
    for (const system of rig.systems) expect(await system.ssh(taskLimits)).toBe("infinity\ninfinity\n");
    await untilHelpersCollected(await untilReplicated(rig));
  });

  test("SIGKILL for the whole service spares the helpers", async () => {
    const primary = await untilReplicated(rig);
    const pids = "pgrep -x 'conmon|nbdfuse|muster-guard'";
    const before = await primary.ssh(pids);
    expect(await primary.ssh(`systemctl kill --signal KILL muster; ${pids}`)).toBe(before);
    await untilAllAlive(rig);
    await untilHelpersCollected(await untilReplicated(rig));
  });

  test("a reload of systemd changes no cgroup and no limit", async () => {
    const primary = await untilReplicated(rig);
    const state = `for pid in $(${containerPid}) $(pgrep -x nbdfuse); do cat /proc/$pid/cgroup; done
      find /sys/fs/cgroup -path '*/containers/*' -regex '.*/\\(memory.limit_in_bytes\\|memory.max\\|pids.max\\)' | sort | xargs cat`;
    const before = await primary.ssh(state);
    expect(before).toContain(`${64 * 2 ** 20}\n`);
    await primary.ssh("systemctl daemon-reload; systemctl daemon-reexec; systemctl restart systemd-journald");
    expect(await primary.ssh(state)).toBe(before);
  });

  test("a reboot keeps that order while the service is stopped", async () => {
    const system = await expectOrderlyReboot("systemctl stop muster; reboot");
    expect(await system.ssh("journalctl --boot -1 --unit 'muster-halt-*'")).toContain(
      "handing over to other nodes",
    );
  });

  test("a shutdown while the service is stopped keeps the files of an unnamed volume", async () => {
    const [n1, n2] = [rig.system("n1"), rig.system("n2")];
    const settings = ["cmd=tail", "cmd=-f", "cmd=/dev/null", "volume=/notes", "stopsignal=SIGKILL"];
    await rig.push({ "library/notes:1": { directories: { notes: 0 }, settings } });
    await n1.ssh("muster apply -f - --wait", JSON.stringify({ name: "notes", image: "notes:1" }));
    await n1.ssh("muster exec notes -- sh -c 'echo kept >/notes/file'");
    const [holder, other] = (await n1.trySsh("pgrep -x tail")).code === 0 ? [n1, n2] : [n2, n1];
    await holder.trySsh("systemctl stop muster; poweroff");
    await other.until("muster nodes | tee /dev/stderr | grep 'shut down'");
    // The replica of a machine that had failed would be replaced within this time.
    await other.ssh("! timeout 20 sh -c 'until pgrep -x tail; do sleep 1; done'");
    await holder.powerOn();
    await untilAllAlive(rig);
    expect(await holder.until("muster exec notes -- cat /notes/file")).toBe("kept\n");
    await holder.ssh("muster delete notes --yes");
  });

  test("a reboot keeps that order if the agent receives SIGTERM during the handover", () =>
    expectOrderlyReboot(`systemctl stop muster; : >/var/lib/muster/agent.log; muster up --detach
      systemd-run --property DefaultDependencies=no sh -c \\
        'cd /var/lib/muster; until grep "shutting down" agent.log; do sleep 0.05; done; xargs kill <muster.pid'
      reboot`));

  test("a reboot keeps that order while the service is still stopping", () =>
    expectOrderlyReboot("systemctl stop --no-block muster; reboot"));

  test("a reboot keeps that order while a wrong setting prevents the agent's start", () =>
    expectOrderlyReboot("systemctl set-environment MUSTER_LOG_LEVEL=loud; systemctl restart muster; reboot"));

  test("systemd itself keeps that order if the binary cannot run", () =>
    expectOrderlyReboot("systemctl stop muster; mount --bind /dev/null /usr/bin/muster; reboot", "SIGTERM"));

  test("a reboot replaces a hung agent, and leaves no mount behind", async () => {
    const primary = await untilReplicated(rig);
    await primary.reboot("xargs kill -STOP </var/lib/muster/muster.pid; reboot");
    await untilAllAlive(rig);
    expect(await primary.ssh("journalctl --boot -1 --unit 'muster-halt-*'")).toContain("agent stopped");
    expect(await primary.ssh("journalctl --boot -1 _PID=1")).not.toMatch(/Failed unmounting.*muster/);
    expect(await primary.timeouts()).toEqual([]);
  });

  test("a detached agent and its containers outlast their login session", async () => {
    const primary = await untilReplicated(rig);
    const pid = await primary.ssh(containerPid);
    await primary.trySsh(
      'muster down --keep; muster up --detach; systemctl kill --signal KILL "$(ps -o unit= $$)"',
    );
    await primary.ssh("muster status");
    expect(await primary.ssh("systemctl show --property ActiveState --value muster")).toBe("inactive\n");
    await untilHelpersCollected(primary);
    expect(await primary.ssh(containerPid)).toBe(pid);
  });

  test("a reboot keeps the order with a detached agent", () => expectOrderlyReboot("reboot"));

  test("the service starts right after down --keep", async () => {
    const n1 = rig.system("n1");
    for (let round = 0; round < 5; round++) {
      const pid = await n1.ssh("systemctl show --property MainPID --value muster");
      const next = await n1.ssh(
        "muster down --keep >&2; systemctl start muster; systemctl show --property MainPID --value muster",
      );
      expect([pid, "0\n"]).not.toContain(next);
      await n1.until("muster status");
    }
  });

  test("the journal has the priority of each log line", async () => {
    const n1 = rig.system("n1");
    await n1.ssh("nft flush ruleset");
    const warnings = await n1.until("journalctl --unit muster --priority warning --output cat | grep '^{'");
    expect(warnings).toContain('"level":"warn"');
    expect(warnings).not.toContain('"level":"info"');
    await n1.trySsh("systemd-run --wait --unit second muster up");
    await n1.until("journalctl --identifier muster --priority err | grep 'already running'");
  });

  test("the log file of an agent that a service detaches has no priorities", async () => {
    const n1 = rig.system("n1");
    await n1.ssh(
      "muster down --keep; systemd-run --service-type oneshot --remain-after-exit muster up --detach",
    );
    expect(await n1.ssh("grep 'agent started' /var/lib/muster/agent.log")).not.toMatch(/^</m);
  });

  test("a machine that has left the fleet keeps no unit", async () => {
    const primary = await untilReplicated(rig);
    await primary.ssh("muster down --force");
    await primary.until("! systemctl list-units 'muster*' | grep muster");
    expect(await primary.ssh("ls /run")).not.toContain(".halt");
  });
});
