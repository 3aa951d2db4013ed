/** Tests what Muster reports about limits and resource usage with cgroup v2, in an emulated guest. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { addAddress, agentUrl, applyCommand, cgroupOf, startService } from "./guest/agent.ts";
import { canRunGuest, Guest } from "./guest/guest.ts";

const mebibyte = 2 ** 20;
const allocate = "dd if=/dev/zero of=/dev/null bs=64M count=1";
const resources = { memory: "32Mi" };
/** VPN clients, LXC and Cilium mount such hierarchies, which must not hide the machine's own. */
const otherMounts = `mkdir /run/net_cls /run/old-systemd /run/cilium
mount -t cgroup -o net_cls none /run/net_cls
mount -t cgroup -o none,name=systemd none /run/old-systemd
mount -t cgroup2 none /run/cilium`;

describe.skipIf(!canRunGuest())("limits with cgroup v2", () => {
  let guest: Guest;

  const statsOf = async (name: string): Promise<Record<string, number>> =>
    JSON.parse(await guest.text(`muster stats ${name} --json`))[0];
  const untilMetric = (metric: string, name: string, value: string): Promise<string> =>
    guest.until(`${agentUrl}/metrics | grep -E '^muster_container_${metric}\\{.*"${name}".* ${value}$'`);

  beforeAll(async () => {
    guest = await Guest.boot();
    await guest.text(`${addAddress}\n${otherMounts}`);
    await startService(guest);
    // The warning about this container takes three minutes, which pass during the other tests.
    const command = ["sh", "-c", "while :; do :; done"];
    await guest.text(applyCommand("busy", { command, resources: { cpu: "20m" } }));
  });
  afterAll(() => guest?.remove());

  test("doctor finds cgroup v2 beside other cgroup mounts, and the containers have their scope", async () => {
    expect(await guest.text("muster doctor")).toMatch(/^ok +cgroups +v2: .*memory/m);
    expect(await guest.text(`cat ${cgroupOf("busy")}/cpu.max`)).toBe("2000 100000");
  });

  for (const [runtime, fields] of Object.entries({ runc: {}, process: { image: "none", pull: undefined } }))
    test(`ps, events and the metrics report an OOM kill of the main process under ${runtime}`, async () => {
      const name = `hog-${runtime}`;
      const command = ["/bin/sh", "-c", `exec ${allocate}`];
      await guest.text(applyCommand(name, { ...fields, runtime, command, resources }, "muster apply"));
      await guest.until(`muster ps | grep '${name} .*killed: out of memory'`);
      await untilMetric("restarts_total", name, "[1-9][0-9]*");
      expect(await guest.text(`muster events ${name}`)).toContain("killed: out of memory");
      await guest.text(`muster delete ${name} --yes --wait`);
    });

  test("an OOM kill of a child and a refused fork are reported, and the main process survives", async () => {
    const script = `${allocate}; (for i in $(seq 30); do sleep 1d & done); exec sleep 1d`;
    const fields = { command: ["sh", "-c", script], init: true, resources: { ...resources, pids: 20 } };
    await guest.text(applyCommand("parent", fields));
    await untilMetric("memory_kills_total", "parent", "1");
    await untilMetric("refused_forks_total", "parent", "1");
    await untilMetric("restarts_total", "parent", "0");
    expect(await guest.text("muster ps")).toMatch(/parent .*hit a limit .*out of memory, 1 process killed/);
    expect(await guest.text(`cat ${cgroupOf("parent")}/memory.oom.group`)).toBe("0");
  });

  test("stats and top count a container's memory without its file cache, and its disk writes", async () => {
    const script = `dd if=/dev/zero of=/dev/shm/memory bs=1M count=8
      dd if=/dev/zero of=/cached bs=1M count=16; : >/done; exec sleep 1d`;
    await guest.text(applyCommand("sized", { command: ["sh", "-c", script], resources: { memory: "64Mi" } }));
    await guest.until("muster exec sized -- ls /done; sync");
    const stats = await statsOf("sized");
    expect(stats).toMatchObject({ memoryLimitBytes: 64 * mebibyte, pids: 1 });
    expect(stats["memoryBytes"]).toBeWithin(8 * mebibyte, 12 * mebibyte);
    expect(stats["writtenBytes"]).toBeWithin(16 * mebibyte, 18 * mebibyte);
    expect(await guest.text("muster top")).toMatch(/sized\/0 +n1 +\S+% +(8|9|10|11)(\.\d)?Mi +1 /);
  });

  test("a container at its CPU limit shows as throttled and waiting, and gets a warning", async () => {
    const stats = await statsOf("busy");
    expect(stats["cpuMillis"]).toBeWithin(10, 40);
    expect(stats["throttledPercent"]).toBeGreaterThan(50);
    expect(stats["cpuWaitPercent"]).toBeGreaterThan(50);
    for (let minute = 0; minute < 3 && !(await guest.text("muster ps")).includes("throttled"); minute++)
      await guest.text("sleep 60");
    await guest.until("muster ps | grep 'busy .*throttled'");
  });
});
