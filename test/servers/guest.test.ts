/**
 * Tests Muster's package on Debian 13's own kernel, which has cgroup v2, AppArmor and WireGuard. The tests share one
 * emulated guest, and build on each other.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import type { NetworkView } from "../../src/model/network/network-views.ts";
import { waitFor } from "../wait-for.ts";
import { api, applyCommand, cgroupOf, get, httpd, startService } from "./guest/agent.ts";
import { canRunGuest, Guest } from "./guest/guest.ts";

/** The second agent runs in the network namespace n2, because the clocks of two emulated guests would diverge. */
const setUp = `ip netns add n2
ip link add lan type veth peer name lan netns n2
ip address add 10.99.0.1/24 dev lan
ip link set lan up
ip -n n2 address add 10.99.0.2/24 dev lan
ip -n n2 link set lan up
ip -n n2 link set lo up`;

/** Only the first instance reports its stop, so that a successor on n2 cannot satisfy a test. */
const database = `mkdir /data/first &&
  trap 'dd if=/etc/passwd of=/data/last conv=fsync && echo db wrote its last record >/dev/kmsg; exit' TERM
sleep 1d & wait`;
const helpers = ["conmon", "muster-guard", "qemu-storage-daemon", "nbdfuse", "socat"];
const confined = "muster-container (enforce)";
const unloadProfile = "echo -n muster-container >/sys/kernel/security/apparmor/.remove";

describe.skipIf(!canRunGuest())("on Debian 13's kernel", () => {
  let guest: Guest;

  const deploy = (name: string, fields: object): Promise<string> =>
    guest.text(applyCommand(name, { place: { on: ["node=n1"] }, ...fields }));
  const cgroupFile = (name: string, file: string): Promise<string> =>
    guest.text(`cat ${cgroupOf(name)}/${file}`);

  beforeAll(async () => {
    guest = await Guest.boot();
    await guest.text(setUp);
    await startService(guest);
    await deploy("web", { ...httpd, ports: ["8080:80"] });
  });
  afterAll(() => guest?.remove());

  test("doctor passes with only cgroup v2, and finds no low task limit", async () => {
    expect(await guest.text("findmnt --noheadings --types cgroup,cgroup2 --output FSTYPE")).toBe("cgroup2");
    expect(await guest.text("muster doctor")).toMatch(/^ok +tasks /m);
  });

  test("the kernel enforces a container's limits on CPU, memory and processes", async () => {
    await deploy("limited", { ...httpd, resources: { cpu: "200m", memory: "32Mi", pids: 20 } });
    expect(await cgroupFile("limited", "{cpu,memory,memory.swap,pids}.max")).toBe(
      `20000 100000\n${32 * 2 ** 20}\n0\n20`,
    );
    const greedy = "dd if=/dev/zero of=/dev/null bs=64M count=1; for i in $(seq 30); do sleep 1 & done";
    expect((await guest.run(`muster exec limited -- sh -c '${greedy}'`)).errors).toContain("can't fork");
    expect(await cgroupFile("limited", "memory.events")).toMatch(/^oom_kill 1$/m);
    expect(await cgroupFile("limited", "cpu.stat")).toMatch(/^nr_throttled [1-9]/m);
    await guest.text("muster delete limited --yes --wait");
    expect(await guest.run(`ls -d ${cgroupOf("limited")}`)).toMatchObject({ out: "" });
  });

  test("sleep: freeze reclaims a replica's page cache, and a request thaws the same processes", async () => {
    await deploy("frozen", {
      ...httpd,
      command: ["sh", "-c", `dd if=/dev/zero of=/file bs=1M count=16 conv=fsync; ${httpd.command.join(" ")}`],
      ports: ["8081:80"],
      scale: { min: 0, idle: "2s", sleep: "freeze" },
    });
    await guest.until(`grep 'frozen 1' ${cgroupOf("frozen")}/cgroup.events`);
    const pids = await cgroupFile("frozen", "cgroup.procs");
    expect(Number(await cgroupFile("frozen", "memory.peak"))).toBeGreaterThan(16 * 2 ** 20);
    await guest.until(`[ $(cat ${cgroupOf("frozen")}/memory.current) -lt ${4 * 2 ** 20} ]`);
    expect(await guest.text(`${get} 10.99.0.1:8081/hostname`)).toBe("frozen-0");
    expect(await cgroupFile("frozen", "cgroup.procs")).toContain(pids);
  });

  test("sleep: stop ends a replica's program, and a request starts it again", async () => {
    await deploy("stopped", { ...httpd, ports: ["8082:80"], scale: { min: 0, idle: "2s" } });
    await guest.until(`ps -o args= $(cat ${cgroupOf("stopped")}/cgroup.procs) | grep 'runc init$'`);
    expect(await guest.text(`${get} 10.99.0.1:8082/hostname`)).toBe("stopped-0");
  });

  test("containers keep their processes while the service is stopped and started", async () => {
    const pids = await cgroupFile("web", "cgroup.procs");
    await guest.until(`grep 'frozen 1' ${cgroupOf("frozen")}/cgroup.events`);
    await guest.text("systemctl stop muster");
    expect(await guest.text(`${get} 10.99.0.1:8080/hostname`)).toBe("web-0");
    await guest.text("systemctl start muster");
    await guest.until("muster exec web -- true");
    expect(await cgroupFile("web", "cgroup.procs")).toBe(pids);
    expect(await guest.text(`${get} 10.99.0.1:{8081,8082}/hostname`)).toBe("frozen-0\nstopped-0");
  });

  test("AppArmor confines a container's processes, and its profile denies writes to /proc/sys", async () => {
    expect(await guest.text("muster exec web -- cat /proc/{1,self}/attr/current")).toBe(
      `${confined}\n${confined}`,
    );
    // A container's read-only mount would reject the write before AppArmor does.
    const write = "sh -c 'echo guest >/proc/sys/kernel/domainname'";
    await guest.text(write);
    expect((await guest.run(`aa-exec -p muster-container -- ${write}`)).errors).toContain(
      "Permission denied",
    );
  });

  test("exec runs confined after the AppArmor profile was unloaded", async () => {
    // A new container of the sleeping replica would load the profile too.
    await guest.text("muster delete stopped --yes --wait");
    await guest.text(unloadProfile);
    expect(await guest.text("muster exec web -- cat /proc/self/attr/current")).toBe(confined);
  });

  test("an exec probe runs confined after the AppArmor profile was unloaded", async () => {
    const exec = ["sh", "-c", "cat /proc/self/attr/current >/profile"];
    await deploy("probed", { ...httpd, probes: { readiness: { exec, period: "2s" } } });
    const result = `/proc/${await guest.text(`head -n 1 ${cgroupOf("probed")}/cgroup.procs`)}/root/profile`;
    await guest.text(`${unloadProfile}; rm ${result}`);
    await guest.until(`grep -F '${confined}' ${result}`);
    await guest.text("muster delete probed --yes --wait");
  });

  test("two agents encrypt replica traffic with the kernel's WireGuard by default", async () => {
    await guest.text(`muster invite --token >invite
      nsenter --net=/run/netns/n2 muster up --detach --name n2 --data-dir /var/lib/n2 --people-dir off \
        --advertise 10.99.0.2:7440 --invite-file invite`);
    await waitFor("both nodes encrypt", async () => {
      const text = await guest.text(`${api}/network?scope=fleet`);
      const { nodes } = JSON.parse(text) as NetworkView;
      return nodes.filter(({ encryption }) => encryption === "wireguard").length === 2 || guest.pause(text);
    });
    expect((await guest.run("command -v wireguard-go")).code).toBe(1);

    await guest.text("muster exec web -- cp /bin/busybox /etc/large");
    await guest.text(`nft 'table netdev test { counter wireguard {}; counter plain {}
      chain out { type filter hook egress device lan priority 0
        udp dport 51820 counter name wireguard; udp dport 7441 counter name plain; }; }'`);
    const size = Number(await guest.until(`ip netns exec n2 ${get} 10.99.0.2:8080/large | wc -c`));
    const bytesOf = async (counter: string): Promise<number> =>
      Number(/bytes (\d+)/.exec(await guest.text(`nft list counter netdev test ${counter}`))?.[1]);
    expect(await bytesOf("wireguard")).toBeGreaterThan(size);
    expect(await bytesOf("plain")).toBeLessThan(size / 100);
  });

  test("the helper processes of a replicated volume move from the service to their scope", async () => {
    await deploy("db", {
      command: ["sh", "-c", database],
      init: true,
      devices: ["/dev/kmsg"],
      mounts: ["data:/data"],
      copies: 2,
      storage: "64Mi",
      place: { prefer: ["node=n1"] },
    });
    await guest.until("sleep 3; muster volume ls | grep ' n2 .*secondary: current'");
    await guest.until("[ $(wc -l </sys/fs/cgroup/system.slice/muster.service/cgroup.procs) = 1 ]");
    for (const name of helpers)
      for (const unit of (await guest.text(`ps -o unit:64= -C ${name}`)).split("\n"))
        expect(unit, name).toMatch(/^muster-helpers-\w+\.scope/);
  });

  test("a replica with a replicated volume survives an agent restart that outlasts its usual lease", async () => {
    const pids = await cgroupFile("db", "cgroup.procs");
    await guest.text("systemctl stop muster; sleep 15; systemctl start muster");
    await guest.until("muster exec db -- dd if=/etc/passwd of=/data/file conv=fsync");
    expect(await cgroupFile("db", "cgroup.procs")).toBe(pids);
  });

  test("a shutdown without an agent stops a container before its volume, and waits for no timeout", async () => {
    // n2 stands for another machine, so it must stop last.
    await guest.text(`haltUnit() { grep -lF "$1" /run/muster-*.halt | sed -E 's/.*-(.*).halt/muster-halt-\\1.service/'; }
      printf '[Unit]\\nAfter=%s\\n' $(haltUnit /var/lib/n2) |
        install -D -m 644 /dev/stdin /run/systemd/system/$(haltUnit /var/lib/muster).d/order.conf
      systemctl daemon-reload
      systemctl stop muster`);
    const messages = await guest.shutDown();
    expect(messages).toContain("db wrote its last record");
    expect(messages).toContain("All filesystems, swaps, loop devices, MD devices and DM devices detached");
    expect(messages).not.toMatch(/timed out|Waiting for process|Failed unmounting|I\/O error/);
  });
});
