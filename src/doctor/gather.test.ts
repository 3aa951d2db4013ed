import { expect, test } from "bun:test";
import { controlGroups } from "./gather.ts";
import { parsePortUses, parseConflictingVxlans } from "./gather-network.ts";

test("cgroup v1, v2 and hybrid mounts are detected", () => {
  const v2 = "cgroup2 /sys/fs/cgroup cgroup2 rw,nosuid 0 0\n";
  const v1 =
    "cgroup /sys/fs/cgroup/cpu,cpuacct cgroup rw,cpu,cpuacct 0 0\ncgroup /sys/fs/cgroup/pids cgroup rw,pids 0 0\n";
  expect(controlGroups(v2, "cpuset cpu io memory hugetlb pids\n")).toEqual({
    version: "v2",
    controllers: ["cpuset", "cpu", "io", "memory", "pids"],
  });
  expect(controlGroups(v1, "")).toEqual({ version: "v1", controllers: ["cpu", "pids"] });
  const unified = "cgroup2 /sys/fs/cgroup/unified cgroup2 rw,nosuid 0 0\n";
  expect(controlGroups(v1 + unified, "")).toEqual({ version: "hybrid", controllers: ["cpu", "pids"] });
  const vpn = "net_cls /sys/fs/cgroup/net_cls cgroup rw,net_cls 0 0\n";
  expect(controlGroups(v2 + vpn, "memory\n")).toEqual({ version: "v2", controllers: ["memory"] });
  expect(controlGroups("proc /proc proc rw 0 0\n", "")).toBeUndefined();
});

test("port owners are parsed per protocol, including all processes that share a socket", () => {
  const table = [
    'udp UNCONN 0 0 0.0.0.0:7440 0.0.0.0:* users:(("muster",pid=7,fd=21))',
    'tcp LISTEN 0 511 *:7440 *:* users:(("nginx",pid=9,fd=3),("nginx",pid=8,fd=3))',
    "tcp LISTEN 0 511 [::]:7440 [::]:*",
    "",
  ].join("\n");
  expect(parsePortUses(table)).toEqual([
    { protocol: "udp", holders: [{ name: "muster", pid: 7 }] },
    {
      protocol: "tcp",
      holders: [
        { name: "nginx", pid: 9 },
        { name: "nginx", pid: 8 },
      ],
    },
    { protocol: "tcp", holders: [] },
  ]);
});

test("VXLAN devices with matching headers can share the port", () => {
  const link = (ifname: string, data: object) => ({ ifname, linkinfo: { info_data: { id: 5, ...data } } });
  const links = [
    link("vx0", { port: 7441, gbp: true }),
    link("swarm0", { port: 7441 }),
    link("cilium_vxlan", { port: 7441, external: true }),
    link("other", { port: 4789, external: true }),
  ];
  expect(parseConflictingVxlans(JSON.stringify(links), 7441)).toEqual(["swarm0", "cilium_vxlan"]);
  expect(parseConflictingVxlans("", 7441)).toEqual([]);
});
